# The values of the chart, with their defaults: three durable nodes with console and schema registry.
# docs/operate/kubernetes.md in Ottla's repository explains them. values.schema.json refuses every other key.

# The image is not published: build it (docs/operate/image.md), push it to your registry, and name it here.
image:
  repository: ottla
  # Empty: the version of the chart. It may end in @sha256:….
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of brokers. Changing it restarts no pod. Before it is lowered, a hook drains the brokers that go.
replicas: 3

controllers:
  # The number of voters: 1, 3, 5 or 7. The first brokers are also controllers, the others are brokers only.
  count: 3
  # True: the controllers are pods of their own. It cannot be changed later.
  separate: false
  # These two count for separate controllers only.
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
  volumeSize: 4Gi

# Replicas of new topics, internal ones too. 0 means 3, or 1 if controllers.count is 1.
# From 3 on, a new cluster has min.insync.replicas=2.
replicationFactor: 0

# The controller fills new brokers and keeps replicas and leaders even. `config` takes the other ottla.balance.* keys.
balancing:
  enabled: true

# Settings of server.properties, for all nodes. A change restarts one pod after the other.
#   num.partitions: 6
#   auto.create.topics.enable: false
config: {}

# Empty: derived from the namespace and the name, so that the volumes of an earlier install fit.
clusterId: ""

# The volume of each broker. Kubernetes refuses a later change; the manual says how to grow volumes.
persistence:
  size: 20Gi
  # Empty: the default class.
  storageClass: ""

# Of each broker. It sizes its buffers and caches by the memory limit, which should be 256Mi or more.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# Each of these three has a Service, and demands the TLS and the login of the Kafka listener.
console:
  enabled: true
  # Its address behind your Ingress or proxy, such as https://ops.example.com/kafka.
  url: ""
registry:
  enabled: true
restProxy:
  enabled: false

# TLS on every listener. A renewed certificate needs no restart.
tls:
  enabled: false
  # Either a Secret with tls.key, tls.crt and ca.crt,
  existingSecret: ""
  # or an issuer of cert-manager that gives ca.crt, too.
  certManager:
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    # Beside the names of the pods, the Services and external.host.
    extraDnsNames: []
  # True: every client must show a certificate that ca.crt has signed.
  clientAuth: false

# A login on every listener. The chart draws no password, because it would be another one each time it is rendered.
sasl:
  enabled: false
  # For clients: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN.
  mechanisms: [SCRAM-SHA-512, SCRAM-SHA-256]
  # - name: alice
  #   password: …
  users: []
  # Of the user ottla-node, as which nodes and hooks log in.
  nodePassword: ""
  # In place of all passwords here: a Secret with a key for each user, and the key ottla-node.
  existingSecret: ""

# True: a user may do only what ACLs and roles allow. It needs sasl.enabled.
acls:
  enabled: false
  # Names of users who may do everything.
  superUsers: []

# A listener for clients outside Kubernetes, with one Service for each broker.
external:
  enabled: false
  # LoadBalancer, NodePort, or ClusterIP for a gateway or `kubectl port-forward`.
  type: LoadBalancer
  # What clients are told. {id} is the broker's id, and {nodeIP} the address of its machine: kafka-{id}.example.com.
  host: ""
  # Brokers that share a host, and all behind a NodePort, add their id to it. 0 means 9095, or 30090 for NodePort.
  port: 0
  # Of each Service. {id} counts here, too.
  annotations: {}
  # Local keeps the address of the client, for ACLs and quotas by host.
  externalTrafficPolicy: Cluster
  loadBalancerSourceRanges: []

# True: the zone of a broker's machine is its broker.rack, and the voters must be spread over the zones.
# Pods need the label topology.kubernetes.io/zone, which Kubernetes gives them from 1.35 on.
zones:
  enabled: false

# Brokers avoid each other's machines. True: a broker waits until it has a machine of its own. So do controllers.
onePodPerMachine: false

# The first two need the Prometheus Operator. `labels` are those by which Prometheus or Grafana finds the object.
monitoring:
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  rules:
    enabled: false
    # Names of alerts that are left out, such as OttlaConsumerLag.
    without: []
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# Only the pods of this release reach the ports between nodes.
networkPolicy:
  enabled: true
  # Who reaches Kafka's port, the console, the registry and the proxy, as `from` of a NetworkPolicy. Empty: all.
  clients: []

hooks:
  # False: nothing is checked before an upgrade, and lowering `replicas` stops brokers with their data on them.
  drain: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  # For example to keep the sidecar of a service mesh out.
  podLabels: {}

# These meet the level "restricted". For OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# As in a pod's spec, for all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""

# As in a pod's spec, for brokers and controllers. `affinity` is laid over the chart's own.
affinity: {}
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Empty: objects are named RELEASE-ottla, or RELEASE if that contains "ottla".
fullnameOverride: ""
clusterDomain: cluster.local
