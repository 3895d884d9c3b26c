# One node with the settings of Kafka's example single-node/ssl. The suite makes the stores in $SECRETS.
services:
  broker:
    extends: {file: plaintext.yaml, service: broker}
    ports: !override ["9093:9093"]
    volumes: ["${SECRETS}:/etc/kafka/secrets"]
    environment:
      KAFKA_LISTENERS: SSL-INTERNAL://:19093,SSL://:9093,CONTROLLER://:29093
      KAFKA_ADVERTISED_LISTENERS: SSL-INTERNAL://broker:19093,SSL://localhost:9093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL-INTERNAL:SSL,SSL:SSL,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INTERNAL
      KAFKA_SSL_CLIENT_AUTH: required
      KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
      KAFKA_SSL_KEYSTORE_FILENAME: broker.jks
      KAFKA_SSL_TRUSTSTORE_FILENAME: trust.p12
      KAFKA_SSL_KEY_CREDENTIALS: password
      KAFKA_SSL_KEYSTORE_CREDENTIALS: password
      KAFKA_SSL_TRUSTSTORE_CREDENTIALS: password
