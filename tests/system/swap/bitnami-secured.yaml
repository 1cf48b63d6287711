# Bitnami's variables for TLS, users and a dynamic quorum, as its chart sets them. The test makes ./secrets.
x-node: &node
  image: ottla-kafka
  user: "1001"
x-environment: &environment
  KAFKA_CFG_PROCESS_ROLES: broker,controller
  KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: kafka-1:9093,kafka-2:9093,kafka-3:9093
  KAFKA_INITIAL_CONTROLLERS_FILE: /shared/initial-controllers
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: DOCKER://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: DOCKER:SASL_SSL,HOST:SASL_SSL,CONTROLLER:SASL_PLAINTEXT
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: DOCKER
  KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: SCRAM-SHA-512
  KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
  KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_CLIENT_USERS: admin
  KAFKA_CLIENT_PASSWORDS: admin-secret
  KAFKA_INTER_BROKER_USER: broker
  KAFKA_INTER_BROKER_PASSWORD: broker-secret
  KAFKA_CONTROLLER_USER: controller
  KAFKA_CONTROLLER_PASSWORD: controller-secret
  KAFKA_CERTIFICATE_PASSWORD: store-secret
services:
  kafka-1:
    <<: *node
    ports: ["19092:9092"]
    volumes:
      - kafka-1:/bitnami/kafka
      - ./secrets/broker.keystore.jks:/opt/bitnami/kafka/config/certs/kafka.keystore.jks:ro
      - ./secrets/broker.truststore.jks:/opt/bitnami/kafka/config/certs/kafka.truststore.jks:ro
      - ./initial-controllers:/shared/initial-controllers:ro
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_ADVERTISED_LISTENERS: DOCKER://kafka-1:19092,HOST://localhost:19092
  kafka-2:
    <<: *node
    ports: ["29092:9092"]
    volumes:
      - kafka-2:/bitnami/kafka
      - ./secrets/broker.keystore.jks:/opt/bitnami/kafka/config/certs/kafka.keystore.jks:ro
      - ./secrets/broker.truststore.jks:/opt/bitnami/kafka/config/certs/kafka.truststore.jks:ro
      - ./initial-controllers:/shared/initial-controllers:ro
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 2
      KAFKA_CFG_ADVERTISED_LISTENERS: DOCKER://kafka-2:19092,HOST://localhost:29092
  kafka-3:
    <<: *node
    ports: ["39092:9092"]
    volumes:
      - kafka-3:/bitnami/kafka
      - ./secrets/broker.keystore.jks:/opt/bitnami/kafka/config/certs/kafka.keystore.jks:ro
      - ./secrets/broker.truststore.jks:/opt/bitnami/kafka/config/certs/kafka.truststore.jks:ro
      - ./initial-controllers:/shared/initial-controllers:ro
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 3
      KAFKA_CFG_ADVERTISED_LISTENERS: DOCKER://kafka-3:19092,HOST://localhost:39092
x-test:
  host: localhost:19092,localhost:29092,localhost:39092
  container: kafka-1:19092,kafka-2:19092,kafka-3:19092
  security: sasl_ssl
  restart: kafka-2
