# kubectl create secret generic broker --from-file=url=FILE_WITH_THE_URL
# kubectl create secret generic cyme-login --from-file=CYME_BASIC_AUTH=FILE_WITH_NAME:PASSWORD
# kubectl apply -f kubernetes.yaml -f ingress.yaml
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-default
  labels: { app: shop-workers }
spec:
  replicas: 3 # remove this line if KEDA scales the workers
  minReadySeconds: 10
  strategy: # an old pod stops only after a new one has consumed for that long
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: { app: shop-workers, group: default }
  template:
    metadata:
      labels: { app: shop-workers, group: default }
    spec:
      terminationGracePeriodSeconds: 3600 # the time of your longest task
      shareProcessNamespace: true # as process 1, Celery would miss a TERM during its start
      securityContext: { runAsNonRoot: true }
      volumes: [{ name: tmp, emptyDir: {} }]
      containers:
        - name: worker
          image: shop-workers:v1 # the Dockerfile's target 'workers', with the prefork pool
          env:
            - name: CELERY_BROKER_URL
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_GROUP, value: default }
            - { name: CYME_PROBE_ADDRESS, value: "8089" }
          securityContext: { readOnlyRootFilesystem: true }
          volumeMounts: [{ name: tmp, mountPath: /tmp }]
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
kind: Deployment
metadata:
  name: shop-mail
  labels: { app: shop-workers }
spec:
  replicas: 1
  minReadySeconds: 10
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: { app: shop-workers, group: mail }
  template:
    metadata:
      labels: { app: shop-workers, group: mail }
    spec:
      terminationGracePeriodSeconds: 3600
      shareProcessNamespace: true
      securityContext: { runAsNonRoot: true }
      volumes: [{ name: tmp, emptyDir: {} }]
      containers:
        - name: worker
          image: shop-workers:v1
          command: [celery, -A, shop, worker, --include, cyme_worker.attach]
          args: [-Q, mail, -P, gevent, -c, "50", -l, INFO]
          env:
            - name: CELERY_BROKER_URL
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_GROUP, value: mail }
            - { name: CYME_PROBE_ADDRESS, value: "8089" }
          securityContext: { readOnlyRootFilesystem: true }
          volumeMounts: [{ name: tmp, mountPath: /tmp }]
          startupProbe:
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
            terminationGracePeriodSeconds: 30
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-reports
  labels: { app: shop-workers }
spec:
  replicas: 1
  minReadySeconds: 10
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: { app: shop-workers, group: reports }
  template:
    metadata:
      labels: { app: shop-workers, group: reports }
    spec:
      terminationGracePeriodSeconds: 3600
      shareProcessNamespace: true
      securityContext: { runAsNonRoot: true }
      volumes: [{ name: tmp, emptyDir: {} }]
      containers:
        - name: worker
          image: shop-workers:v1
          command: [celery, -A, shop, worker, --include, cyme_worker.attach]
          args: [-Q, reports, -P, solo, -l, INFO]
          env:
            - name: CELERY_BROKER_URL
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_GROUP, value: reports }
            - { name: CYME_PROBE_ADDRESS, value: "8089" }
          securityContext: { readOnlyRootFilesystem: true }
          volumeMounts: [{ name: tmp, mountPath: /tmp }]
          startupProbe:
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
            terminationGracePeriodSeconds: 30
---
apiVersion: apps/v1
kind: Deployment # a StatefulSet would not replace the pod of a lost node
metadata:
  name: shop-watch
spec:
  replicas: 1
  strategy: { type: Recreate } # a pod on another node could not mount the volume
  selector:
    matchLabels: { app: shop-watch }
  template:
    metadata:
      labels: { app: shop-watch }
    spec:
      tolerations: # leave a lost node after 30 seconds, and not after five minutes
        - key: node.kubernetes.io/unreachable
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 30
        - key: node.kubernetes.io/not-ready
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # keeps the branch's files private
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: shop-watch } }
        - { name: tmp, emptyDir: {} }
      containers:
        - name: cyme
          image: shop-watch:v1 # the Dockerfile's target 'watch'
          env:
            - name: CYME_BROKER
              valueFrom:
                secretKeyRef: { name: broker, key: url }
            - { name: CYME_ALLOWED_HOST, value: "*" } # every caller needs a password or a token
          envFrom: # CYME_BASIC_AUTH; without a volume also CYME_ADMIN_TOKEN and CYME_APP_TOKEN
            - secretRef: { name: cyme-login, optional: true }
          securityContext: { readOnlyRootFilesystem: true }
          volumeMounts:
            - { name: data, mountPath: /var/lib/cyme }
            - { name: tmp, mountPath: /tmp }
          readinessProbe:
            httpGet: { path: /readyz, port: 8000 }
---
apiVersion: v1
kind: PersistentVolumeClaim # for the history and the tokens
metadata:
  name: shop-watch
spec:
  accessModes: [ReadWriteOnce] # use a network disk, which another node can attach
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
