# kubectl create secret generic broker --from-file=url=FILE_WITH_THE_URL
# kubectl apply -f kubernetes.yaml
# kubectl port-forward shop-watch-0 8000
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-workers
spec:
  replicas: 3 # remove this line if KEDA scales the workers
  minReadySeconds: 10
  strategy: # an old pod stops only after a new one has consumed for that long
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: { app: shop-workers }
  template:
    metadata:
      labels: { app: shop-workers }
    spec:
      terminationGracePeriodSeconds: 3600 # the time of your longest task
      shareProcessNamespace: true # as process 1, Celery would miss a TERM during its start
      securityContext: { runAsNonRoot: true }
      containers:
        - name: worker
          image: shop-workers:v1 # the Dockerfile's target 'workers'
          env:
            - name: CELERY_BROKER_URL
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_PROBE_ADDRESS, value: "8089" }
          startupProbe: # five minutes to import your application
            httpGet: { path: /alive, port: 8089 }
            periodSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: { path: /ready, port: 8089 }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /alive, port: 8089 }
            periodSeconds: 5
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 30 # a worker that hangs does not get the pod's hour
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop-watch
spec:
  serviceName: shop-watch
  replicas: 1
  selector:
    matchLabels: { app: shop-watch }
  template:
    metadata:
      labels: { app: shop-watch }
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # keeps the branch's files private
      containers:
        - name: cyme
          image: shop-watch:v1 # the Dockerfile's target 'watch'
          env:
            - name: CYME_BROKER
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_ALLOWED_HOST, value: shop-watch.default.svc } # with your namespace
          readinessProbe:
            httpGet: { path: /readyz, port: 8000 }
          volumeMounts:
            - { name: data, mountPath: /var/lib/cyme }
  volumeClaimTemplates: # for the history and the tokens
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: shop-watch
spec:
  selector: { app: shop-watch }
  ports: [{ port: 8000 }]
