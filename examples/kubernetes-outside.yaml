# kubernetes.yaml with a second listener, for clients outside the Kubernetes cluster: docs/guides/kubernetes.md.
# Name your image, put the URLs of your stores into the secret, and set OUTSIDE_HOST. Then:
#   kubectl apply -f examples/kubernetes-outside.yaml
# Broker N is at port 3009N of every node. Anyone who reaches these ports has full access: docs/guides/security.md.
# Requires Kubernetes 1.28 or newer.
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
# One Service for each broker, up to ten. Add one before you raise `replicas`.
apiVersion: v1
kind: Service
metadata:
  name: tidings-0-outside
  labels: {app: tidings}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tidings-0}
  ports:
    - {name: outside, port: 19092, nodePort: 30090}
---
apiVersion: v1
kind: Service
metadata:
  name: tidings-1-outside
  labels: {app: tidings}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tidings-1}
  ports:
    - {name: outside, port: 19092, nodePort: 30091}
---
apiVersion: v1
kind: Service
metadata:
  name: tidings-2-outside
  labels: {app: tidings}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: tidings-2}
  ports:
    - {name: outside, port: 19092, nodePort: 30092}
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
            - --listen=outside=0.0.0.0:19092
            - --advertise=$(POD_NAME).tidings-brokers.$(NAMESPACE).svc:9092,outside=$(OUTSIDE_HOST):3009$(POD_INDEX)
            - --gossip-port=9095
            - --gossip-advertise=$(POD_IP):9095
            - --metrics-port=9464
            - --log-format=json
            - --shutdown-timeout=5
          env:
            # A name for your nodes, or for a load balancer in front of them.
            - name: OUTSIDE_HOST
              value: log.example
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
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
            - {name: outside, containerPort: 19092}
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
