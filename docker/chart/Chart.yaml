# The Helm chart of Ottla: docs/operate/kubernetes.md. Both versions are that of Cargo.toml, which scripts/lint checks.
apiVersion: v2
name: ottla
description: A durable, drop-in Apache Kafka broker, with a web console and a schema registry
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming, schema-registry]
