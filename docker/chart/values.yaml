# Default values: three nodes with persistent volumes, the console and the schema registry.
# See docs/operate/kubernetes.md in the Ottla repository. values.schema.json rejects unknown keys.

# The image is not published: build it (docs/operate/image.md), push it to your registry, and set it here.
image:
  repository: ottla
  # Defaults to the chart version. May end in @sha256:….
  tag: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

# The number of brokers. Scaling does not restart pods. Before a scale-down, a hook drains the brokers to be removed.
replicas: 3

controllers:
  # The number of voters: 1, 3, 5 or 7. The first brokers also act as controllers; the rest are brokers only.
  count: 3
  # Run the controllers in dedicated pods. Cannot be changed after installation.
  separate: false
  # resources and volumeSize apply only to separate controllers.
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
  volumeSize: 4Gi

# The replication factor for new topics, including internal ones. 0 means 3, or 1 if controllers.count is 1.
# With 3 or more, a new cluster gets min.insync.replicas=2.
replicationFactor: 0

# Automatically balance replicas and leaders, including onto new brokers. Set other ottla.balance.* keys in `config`.
balancing:
  enabled: true

# server.properties settings for all nodes. A change triggers a rolling restart.
#   num.partitions: 6
#   auto.create.topics.enable: false
config: {}

# By default, derived from the namespace and name, so that a reinstall can reuse the existing volumes.
clusterId: ""

# Each broker's volume. Kubernetes rejects later changes; see the manual for how to expand volumes.
persistence:
  size: 20Gi
  # Leave empty to use the default StorageClass.
  storageClass: ""

# Resources per broker. Buffers and caches are sized from the memory limit, which should be at least 256Mi.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# The console, registry and REST proxy each get a Service, with the same TLS and authentication as the Kafka listener.
console:
  enabled: true
  # The console's public URL behind your Ingress or proxy, such as https://ops.example.com/kafka.
  url: ""
registry:
  enabled: true
restProxy:
  enabled: false

# TLS on all listeners. Renewed certificates are loaded without a restart.
tls:
  enabled: false
  # Either a Secret with tls.key, tls.crt and ca.crt,
  existingSecret: ""
  # or a cert-manager issuer that also provides ca.crt.
  certManager:
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    # In addition to the pod names, the Service names and external.host.
    extraDnsNames: []
  # Require every client to present a certificate signed by ca.crt (mutual TLS).
  clientAuth: false

# SASL authentication on all listeners. The chart does not generate passwords, as they would change on every render.
sasl:
  enabled: false
  # Mechanisms for clients: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN.
  mechanisms: [SCRAM-SHA-512, SCRAM-SHA-256]
  # - name: alice
  #   password: …
  users: []
  # The password of the ottla-node user, which nodes and hooks authenticate as.
  nodePassword: ""
  # Instead of inline passwords: a Secret with one key per user, plus the key ottla-node.
  existingSecret: ""

# Restrict users to what ACLs and roles allow. Requires sasl.enabled.
acls:
  enabled: false
  # Names of users with full access.
  superUsers: []

# A listener for clients outside Kubernetes, with one Service for each broker.
external:
  enabled: false
  # LoadBalancer, NodePort, or ClusterIP for a gateway or `kubectl port-forward`.
  type: LoadBalancer
  # The advertised host, such as kafka-{id}.example.com. {id} is the broker ID, {nodeIP} its Kubernetes node's IP.
  host: ""
  # With a shared host or NodePort, each broker adds its ID to this port. 0 means 9095, or 30090 for NodePort.
  port: 0
  # Annotations for each Service. {id} is substituted here too.
  annotations: {}
  # Local preserves the client's IP address, for host-based ACLs and quotas.
  externalTrafficPolicy: Cluster
  loadBalancerSourceRanges: []

# Set broker.rack to the zone of each broker's Kubernetes node, and require the voters to be spread across zones.
# Pods need the label topology.kubernetes.io/zone, which Kubernetes 1.35 and later add.
zones:
  enabled: false

# Require (not just prefer) a separate Kubernetes node for each broker, and likewise for each controller.
onePodPerMachine: false

# podMonitor and rules require the Prometheus Operator. Prometheus and Grafana discover the objects by their `labels`.
monitoring:
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  rules:
    enabled: false
    # Names of alerts to exclude, such as OttlaConsumerLag.
    without: []
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# Restrict the inter-node ports to the pods of this release.
networkPolicy:
  enabled: true
  # NetworkPolicy `from` peers allowed to reach the Kafka port, console, registry and REST proxy. Empty allows all.
  clients: []

hooks:
  # If false, pre-upgrade checks are skipped, and lowering `replicas` stops brokers without draining them.
  drain: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  # Labels for hook pods, for example to disable service mesh sidecar injection.
  podLabels: {}

# These meet the "restricted" Pod Security Standard. For OpenShift, set runAsUser, runAsGroup and fsGroup to null.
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

# Standard pod spec fields, applied to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""

# Applied to broker and controller pods. `affinity` is merged over the chart's default.
affinity: {}
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# By default, objects are named RELEASE-ottla, or RELEASE if that contains "ottla".
fullnameOverride: ""
clusterDomain: cluster.local
