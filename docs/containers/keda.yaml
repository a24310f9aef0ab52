# kubectl exec shop-watch-0 -- cyme token create keda --role viewer | tr -d '\n' |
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
  name: shop-workers
spec:
  scaleTargetRef: { name: shop-workers }
  minReplicaCount: 1
  maxReplicaCount: 6
  triggers:
    - type: metrics-api
      metadata:
        url: http://shop-watch.default.svc:8000/shop/wanted/?wait_under=30s
        valueLocation: wanted
        targetValue: "1"
        authMode: bearer
      authenticationRef: { name: shop-watch }
