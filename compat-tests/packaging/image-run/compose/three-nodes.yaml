# Three nodes with the settings of Kafka's example cluster/combined/plaintext.
x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092,CONTROLLER://:9093

services:
  kafka-1:
    extends: {file: plaintext.yaml, service: broker}
    hostname: kafka-1
    ports: !override ["29092:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:29092
  kafka-2:
    extends: {file: plaintext.yaml, service: broker}
    hostname: kafka-2
    ports: !override ["39092:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:39092
  kafka-3:
    extends: {file: plaintext.yaml, service: broker}
    hostname: kafka-3
    ports: !override ["49092:9092"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:49092
