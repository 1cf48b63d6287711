# In the style of cp-kafka: one node with JMX variables, whose command edits the start scripts.
services:
  broker:
    image: ottla-kafka
    hostname: broker
    user: "1001"
    ports: ["9092:9092"]
    command:
      - bash
      - -ec
      - |
        sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure
        sed -i 's/cub zk-ready/true/' /etc/confluent/docker/ensure
        echo 'touch /tmp/ensured' >> /etc/confluent/docker/ensure
        exec /etc/confluent/docker/run
    environment:
      CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_JMX_PORT: 9101
      KAFKA_JMX_HOSTNAME: localhost
      KAFKA_HEAP_OPTS: -Xmx512m
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    healthcheck:
      test: nc -z localhost 9092 && test -f /tmp/ensured
  # `cub` fails while brokers are missing.
  init:
    image: ottla-kafka
    depends_on:
      broker: {condition: service_healthy}
    command: sh -c 'cub kafka-ready -b broker:29092 1 50 && ! cub kafka-ready -b broker:29092 2 1'
x-test:
  host: localhost:9092
  container: broker:29092
