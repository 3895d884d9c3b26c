# Values that switch every template on. scripts/lint renders the chart with them.
replicas: 4
controllers:
  separate: true
config:
  log.retention.bytes: 10737418240
  log.cleanup.policy: [compact, delete]
  auto.create.topics.enable: false
restProxy:
  enabled: true
tls:
  enabled: true
  clientAuth: true
  certManager:
    issuerRef:
      name: ca
sasl:
  enabled: true
  mechanisms: [SCRAM-SHA-512, PLAIN]
  nodePassword: not a secret
  users:
    - name: alice
      password: not one either
acls:
  enabled: true
  superUsers: [alice]
external:
  enabled: true
  host: kafka-{id}.example.com
zones:
  enabled: true
monitoring:
  podMonitor:
    enabled: true
  rules:
    enabled: true
    without: [OttlaConsumerLag]
  dashboard:
    enabled: true
