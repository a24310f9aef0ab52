# A branch runs the workers of fleet.toml. For replicas, attach the workers or form a cluster.
#
#   kubectl create secret generic broker --from-file=url=FILE_WITH_THE_URL
#   kubectl apply -f kubernetes.yaml
#   kubectl port-forward shop-workers-0 8000
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop-workers
spec:
  serviceName: shop-workers
  podManagementPolicy: Parallel # after an outage, a branch may need the others to become ready
  replicas: 1
  selector:
    matchLabels: { app: shop-workers }
  template:
    metadata:
      labels: { app: shop-workers }
    spec:
      terminationGracePeriodSeconds: 3600 # the time of your longest task
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch # keeps the branch's files private
      containers:
        - name: cyme
          image: shop-workers # the Dockerfile's target 'workers'
          env:
            - name: CYME_BROKER
              valueFrom:
                secretKeyRef: { name: broker, key: url }
          ports:
            - { name: http, containerPort: 8000 }
          readinessProbe: # it fails until the workers run
            httpGet: { path: /readyz, port: http }
          volumeMounts:
            - { name: data, mountPath: /var/lib/cyme }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
