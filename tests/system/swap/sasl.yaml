# SASL PLAIN with the users of a JAAS file, and ACLs.
services:
  broker:
    image: ottla-kafka
    ports: ["9092:9092"]
    volumes:
      - ./server_jaas.conf:/etc/kafka/secrets/server_jaas.conf:ro
      - ./admin.properties:/etc/kafka/secrets/admin.properties:ro
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: DOCKER://:19092,HOST://:9092,CONTROLLER://:29093
      KAFKA_ADVERTISED_LISTENERS: DOCKER://broker:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: DOCKER:SASL_PLAINTEXT,HOST:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
      KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
      KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/server_jaas.conf
      KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
      KAFKA_SUPER_USERS: User:admin
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    healthcheck:
      test: cub kafka-ready -b localhost:9092 -c /etc/kafka/secrets/admin.properties 1 5
  init:
    image: ottla-kafka
    depends_on:
      broker: {condition: service_healthy}
    volumes: ["./admin.properties:/tmp/admin.properties:ro"]
    command: >-
      kafka-acls --bootstrap-server broker:19092 --command-config /tmp/admin.properties
      --add --allow-principal User:alice --producer --consumer --topic of-alice --group '*'
x-test:
  host: localhost:9092
  container: broker:19092
  security: sasl
