# The page with a login, for workers that already run. The steps are in docs/howto/flower.rst.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: flower
spec:
  selector:
    matchLabels: { app: flower }
  template:
    metadata:
      labels: { app: flower }
    spec:
      enableServiceLinks: false # they would set FLOWER_PORT
      containers:
        - name: flower
          image: cyme # name it in your registry
          envFrom:
            - secretRef: { name: flower } # CELERY_BROKER_URL and FLOWER_BASIC_AUTH
          # To keep the history, add CYME_STORE=postgresql://... to the secret (docs/howto/store.rst).
          readinessProbe:
            httpGet: { path: /healthcheck, port: 5555 }
---
apiVersion: v1
kind: Service
metadata:
  name: flower
spec:
  selector: { app: flower }
  ports: [{ port: 5555 }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: flower
spec:
  tls: [{ hosts: [ops.example.com], secretName: ops-example-com }]
  rules:
    - host: ops.example.com
      http:
        paths:
          - path: / # for another path, add FLOWER_URL_PREFIX to the secret
            pathType: Prefix
            backend:
              service: { name: flower, port: { number: 5555 } }
