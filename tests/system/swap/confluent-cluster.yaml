# In the style of cp-kafka: three nodes that listen on their host names, and `cub kafka-ready`.
x-node: &node
  image: ottla-kafka
  command: /etc/confluent/docker/run
  healthcheck:
    test: kafka-broker-api-versions --bootstrap-server $$(hostname):29092
x-settings: &settings
  CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:29093,2@kafka2:29093,3@kafka3:29093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_LOG4J_LOGGERS: kafka.controller=INFO,state.change.logger=INFO
services:
  kafka1:
    <<: *node
    hostname: kafka1
    ports: ["9092:9092"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_LISTENERS: INTERNAL://kafka1:29092,CONTROLLER://kafka1:29093,EXTERNAL://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka1:29092,EXTERNAL://127.0.0.1:9092
  kafka2:
    <<: *node
    hostname: kafka2
    ports: ["9093:9093"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: INTERNAL://kafka2:29092,CONTROLLER://kafka2:29093,EXTERNAL://0.0.0.0:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka2:29092,EXTERNAL://127.0.0.1:9093
  kafka3:
    <<: *node
    hostname: kafka3
    ports: ["9094:9094"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: INTERNAL://kafka3:29092,CONTROLLER://kafka3:29093,EXTERNAL://0.0.0.0:9094
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka3:29092,EXTERNAL://127.0.0.1:9094
  init:
    image: ottla-kafka
    depends_on: [kafka1, kafka2, kafka3]
    command: >-
      bash -c 'cub kafka-ready -b kafka1:29092 3 50 &&
      kafka-topics --bootstrap-server kafka1:29092 --create --topic orders --replication-factor 3'
volumes: {data-1: {}, data-2: {}, data-3: {}}
x-test:
  host: 127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094
  container: kafka1:29092,kafka2:29092,kafka3:29092
  topics: {orders: ["ReplicationFactor: 3"]}
  restart: kafka3
