# What KafkaContainer().with_kraft() of Testcontainers for Python asks of Docker.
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
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: 10000000
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
      CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
    command: [sh, -c, "until [ -f /tc-start.sh ]; do sleep 0.1; done; sh /tc-start.sh"]
x-test:
  script:
    path: /tc-start.sh
    mode: 0644
    text: |
      sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure
      echo 'kafka-storage format --ignore-formatted -t q1Sh-9_ISia_zwGINzRvyQ -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://$(hostname -i):9092
      . /etc/confluent/docker/bash-config
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
  ready: Kafka Server started
  host: localhost:32771
  container: 172.30.0.2:9092
