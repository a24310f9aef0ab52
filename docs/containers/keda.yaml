# kubectl exec deployment/shop-watch -- cyme token create keda --role viewer | tr -d '\n' |
#   kubectl create secret generic shop-watch --from-file=token=/dev/stdin
# kubectl apply -f keda.yaml
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: shop-watch
spec:
  secretTargetRef:
    - { parameter: token, name: shop-watch, key: token }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-default
spec:
  scaleTargetRef: { name: shop-default }
  minReplicaCount: 1
  maxReplicaCount: 6
  fallback: # while the watch is away, or cannot measure
    failureThreshold: 3
    replicas: 3
    behavior: currentReplicasIfHigher # it removes no worker; this needs KEDA 2.17
  triggers:
    - type: metrics-api
      metadata:
        url: http://shop-watch.default.svc:8000/shop/wanted/?wait_under=30s&group=default
        valueLocation: wanted
        targetValue: "1"
        authMode: bearer
      authenticationRef: { name: shop-watch }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-mail
spec:
  scaleTargetRef: { name: shop-mail }
  minReplicaCount: 1
  maxReplicaCount: 3
  fallback:
    failureThreshold: 3
    replicas: 1
    behavior: currentReplicasIfHigher
  triggers:
    - type: metrics-api
      metadata:
        url: http://shop-watch.default.svc:8000/shop/wanted/?wait_under=30s&group=mail
        valueLocation: wanted
        targetValue: "1"
        authMode: bearer
      authenticationRef: { name: shop-watch }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-reports
spec:
  scaleTargetRef: { name: shop-reports }
  minReplicaCount: 1
  maxReplicaCount: 3
  fallback:
    failureThreshold: 3
    replicas: 1
    behavior: currentReplicasIfHigher
  triggers:
    - type: metrics-api
      metadata:
        url: http://shop-watch.default.svc:8000/shop/wanted/?wait_under=30s&group=reports
        valueLocation: wanted
        targetValue: "1"
        authMode: bearer
      authenticationRef: { name: shop-watch }
