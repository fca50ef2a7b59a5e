# Brokers on existing stores, for clients inside the Kubernetes cluster: docs/guides/kubernetes.md.
# Name your image, and put the URLs of your stores into the secret. Then:
#   kubectl apply -f examples/kubernetes.yaml
# For clients outside, use kubernetes-outside.yaml instead.
apiVersion: v1
kind: Secret
metadata:
  name: tidings
stringData:
  TIDINGS_SERVE_ORDER: etcd://etcd-0.etcd:2379,etcd-1.etcd:2379,etcd-2.etcd:2379
  TIDINGS_SERVE_BLOBS: s3://records/tidings?region=eu-central-1
  TIDINGS_CLUSTER_SECRET: put 16 bytes or more of your own here
---
# The bootstrap server for clients, which then connect to each broker.
apiVersion: v1
kind: Service
metadata:
  name: tidings
  labels: {app: tidings}
spec:
  selector: {app: tidings}
  ports:
    - {name: kafka, port: 9092}
---
# Gives each broker a name that outlives its pod.
apiVersion: v1
kind: Service
metadata:
  name: tidings-brokers
  labels: {app: tidings}
spec:
  clusterIP: None
  # Clients learn of a broker before its first readiness probe.
  publishNotReadyAddresses: true
  selector: {app: tidings}
  ports:
    - {name: kafka, port: 9092}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidings
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: tidings}
---
# A StatefulSet only for its stable names: brokers keep no data, and you can add and remove them at any time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidings
spec:
  replicas: 3
  serviceName: tidings-brokers
  podManagementPolicy: Parallel
  # Clients cache a name's address for 30 s. This keeps a rollout from outdating all addresses at once.
  minReadySeconds: 15
  selector:
    matchLabels: {app: tidings}
  template:
    metadata:
      labels: {app: tidings}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # A broker tells the others that it leaves, and finishes its requests: a second or two.
      terminationGracePeriodSeconds: 15
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: tidings}
      containers:
        - name: broker
          image: tidings
          args:
            - serve
            - --host=0.0.0.0
            - --advertise=$(POD_NAME).tidings-brokers.$(NAMESPACE).svc:9092
            - --gossip-port=9095
            - --gossip-advertise=$(POD_IP):9095
            - --metrics-port=9464
            - --log-format=json
            - --shutdown-timeout=5
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          envFrom:
            - secretRef: {name: tidings}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: gossip, containerPort: 9095}
            - {name: metrics, containerPort: 9464}
          # On a busy node, a start can take longer than the liveness probe allows.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          # Not /readyz: an outage of a shared store would remove every broker from the Service.
          readinessProbe:
            httpGet: {path: /servingz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 4
          resources:
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
