# What KafkaContainer of Testcontainers for Java asks of Docker.
services:
  kafka:
    image: ottla-kafka
    hostname: 5f2b7c91d04e
    ports: ["32771:9092"]
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094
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
      CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
    command: [sh, -c, "until [ -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"]
x-test:
  script:
    path: /tmp/testcontainers_start.sh
    mode: 0777
    text: |
      #!/bin/bash
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://5f2b7c91d04e:9093
      /etc/kafka/docker/run
  ready: Transitioning from RECOVERY to RUNNING
  host: localhost:32771
  container: 5f2b7c91d04e:9093
