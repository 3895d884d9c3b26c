# Three combined broker and controller nodes, like scripts/cluster but in containers:
#   docker compose -f docker/compose.yaml up --build
# Clients on this machine: localhost:19092,localhost:29092,localhost:39092; on the container network: ottla-1:9092,...
# The console: http://localhost:19480, 29480 and 39480.
# The schema registry: http://localhost:18081, 28081 and 38081. The REST proxy: http://localhost:18082, 28082 and 38082.
name: ottla

x-node: &node
  build:
    context: ..
    dockerfile: docker/Dockerfile
  image: ottla
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "kafka-broker-api-versions", "--bootstrap-server", "localhost:9092"]

x-settings: &settings
  CLUSTER_ID: b3R0bGEtY2x1c3Rlci1pZA
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_LISTENERS: PLAINTEXT://:9092,OUTSIDE://:9094,CONTROLLER://:9093
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@ottla-1:9093,2@ottla-2:9093,3@ottla-3:9093
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_OTTLA_CONSOLE_LISTENER: 0.0.0.0:9480
  KAFKA_OTTLA_REGISTRY_LISTENER: 0.0.0.0:8081
  KAFKA_OTTLA_REST_LISTENER: 0.0.0.0:8082

services:
  ottla-1:
    <<: *node
    hostname: ottla-1
    ports: ["19092:9094", "127.0.0.1:18081:8081", "127.0.0.1:18082:8082", "127.0.0.1:19480:9480"]
    volumes: ["ottla-1:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://ottla-1:9092,OUTSIDE://localhost:19092
  ottla-2:
    <<: *node
    hostname: ottla-2
    ports: ["29092:9094", "127.0.0.1:28081:8081", "127.0.0.1:28082:8082", "127.0.0.1:29480:9480"]
    volumes: ["ottla-2:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://ottla-2:9092,OUTSIDE://localhost:29092
  ottla-3:
    <<: *node
    hostname: ottla-3
    ports: ["39092:9094", "127.0.0.1:38081:8081", "127.0.0.1:38082:8082", "127.0.0.1:39480:9480"]
    volumes: ["ottla-3:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://ottla-3:9092,OUTSIDE://localhost:39092

volumes:
  ottla-1:
  ottla-2:
  ottla-3:
