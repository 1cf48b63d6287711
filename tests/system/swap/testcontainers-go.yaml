# What the Kafka module of Testcontainers for Go asks of Docker.
services:
  kafka:
    image: ottla-kafka
    hostname: 5f2b7c91d04e
    ports: ["32771:9093"]
    environment:
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094
      KAFKA_BROKER_ID: 1
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: 9223372036854775807
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
    entrypoint: [sh]
    command: [-c, "until [ -f /usr/sbin/testcontainers_start.sh ]; do sleep 0.1; done; bash /usr/sbin/testcontainers_start.sh"]
x-test:
  script:
    path: /usr/sbin/testcontainers_start.sh
    mode: 0755
    text: |
      source /etc/confluent/docker/bash-config
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://5f2b7c91d04e:9092
      sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure
      echo 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
      echo > /etc/confluent/docker/ensure
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
  ready: Transitioning from RECOVERY to RUNNING
  host: localhost:32771
  container: 5f2b7c91d04e:9092
