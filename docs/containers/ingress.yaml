# Publishes the watch of kubernetes.yaml. Name your host, and the secret with its certificate.
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop-watch
spec:
  tls: [{ hosts: [ops.example.com], secretName: ops-example-com }]
  rules:
    - host: ops.example.com
      http:
        paths:
          - path: / # for another path, give the watch that path in CYME_URL_PREFIX
            pathType: Prefix
            backend:
              service: { name: shop-watch, port: { number: 8000 } }
