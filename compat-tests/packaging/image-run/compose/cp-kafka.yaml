# A file as people write it for confluentinc/cp-kafka: a volume, no KAFKA_LOG_DIRS, JMX, and a health check.
services:
  kafka:
    image: ottla
    ports: ["9092:9092"]
    volumes: ["data:/var/lib/kafka/data"]
    healthcheck:
      test: kafka-topics --bootstrap-server kafka:29092 --list && nc -z localhost 9092
    environment:
      CLUSTER_ID: aW1hZ2UtcnVuLXN1aXRlLg
      KAFKA_BROKER_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_LISTENERS: INSIDE://kafka:29092,OUTSIDE://0.0.0.0:9092,CONTROLLER://kafka:29093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:29092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_JMX_HOSTNAME: localhost
      KAFKA_JMX_PORT: 9101

volumes:
  data:
