# In the style of Bitnami: three nodes that are controllers and brokers, as user 1001 in group 0.
x-node: &node
  image: ottla-kafka
  user: "1001"
  entrypoint: /opt/bitnami/scripts/kafka/entrypoint.sh
  command: /opt/bitnami/scripts/kafka/run.sh
  healthcheck:
    test: [CMD, kafka-topics.sh, --bootstrap-server, "localhost:9092", --list]
x-settings: &settings
  KAFKA_KRAFT_CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR: 2
services:
  kafka-0:
    <<: *node
    ports: ["19094:9094"]
    volumes: ["data-1:/bitnami/kafka"]
    environment:
      <<: *settings
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka-0:9092,EXTERNAL://localhost:19094
  kafka-1:
    <<: *node
    ports: ["29094:9094"]
    volumes: ["data-2:/bitnami/kafka"]
    environment:
      <<: *settings
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:9092,EXTERNAL://localhost:29094
  kafka-2:
    <<: *node
    ports: ["39094:9094"]
    volumes: ["data-3:/bitnami/kafka"]
    environment:
      <<: *settings
      KAFKA_CFG_NODE_ID: 2
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:9092,EXTERNAL://localhost:39094
volumes: {data-1: {}, data-2: {}, data-3: {}}
x-test:
  host: localhost:19094,localhost:29094,localhost:39094
  container: kafka-0:9092,kafka-1:9092,kafka-2:9092
  topics: {exchanged: ["ReplicationFactor: 3"]}
  restart: kafka-0
