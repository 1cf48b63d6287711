# Three nodes with SASL_SSL on every listener, and ACLs. The test makes ./secrets.
x-node: &node
  image: ottla
x-environment: &environment
  CLUSTER_ID: Nk018hRAQFytWskYqtQduw
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: DOCKER://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: DOCKER:SASL_SSL,HOST:SASL_SSL,CONTROLLER:SASL_SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
  KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
  KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
  KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/server_jaas.conf
  KAFKA_SSL_KEYSTORE_FILENAME: broker.keystore.jks
  KAFKA_SSL_KEYSTORE_CREDENTIALS: password
  KAFKA_SSL_TRUSTSTORE_FILENAME: broker.truststore.jks
  KAFKA_SSL_TRUSTSTORE_CREDENTIALS: password
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:admin
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
services:
  kafka-1:
    <<: *node
    ports: ["19092:9092"]
    volumes:
      - kafka-1:/var/lib/kafka/data
      - ./secrets:/etc/kafka/secrets:ro
      - ./server_jaas.conf:/etc/kafka/server_jaas.conf:ro
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: DOCKER://kafka-1:19092,HOST://localhost:19092
  kafka-2:
    <<: *node
    ports: ["29092:9092"]
    volumes:
      - kafka-2:/var/lib/kafka/data
      - ./secrets:/etc/kafka/secrets:ro
      - ./server_jaas.conf:/etc/kafka/server_jaas.conf:ro
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: DOCKER://kafka-2:19092,HOST://localhost:29092
  kafka-3:
    <<: *node
    ports: ["39092:9092"]
    volumes:
      - kafka-3:/var/lib/kafka/data
      - ./secrets:/etc/kafka/secrets:ro
      - ./server_jaas.conf:/etc/kafka/server_jaas.conf:ro
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: DOCKER://kafka-3:19092,HOST://localhost:39092
x-test:
  host: localhost:19092,localhost:29092,localhost:39092
  container: kafka-1:19092,kafka-2:19092,kafka-3:19092
  security: sasl_ssl
  restart: kafka-2
