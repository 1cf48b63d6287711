# What KafkaContainer() of Testcontainers for Python, which starts ZooKeeper, asks of Docker.
services:
  kafka:
    image: ottla-kafka
    hostname: 5f2b7c91d04e
    ports: ["32771:9093"]
    environment:
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
      KAFKA_BROKER_ID: 1
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: 10000000
    command: [sh, -c, "until [ -f /tc-start.sh ]; do sleep 0.1; done; sh /tc-start.sh"]
x-test:
  script:
    path: /tc-start.sh
    mode: 0644
    text: |
      echo clientPort=2181 > zookeeper.properties
      zookeeper-server-start zookeeper.properties &
      export KAFKA_ZOOKEEPER_CONNECT=localhost:2181
      export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://$(hostname -i):9092
      . /etc/confluent/docker/bash-config
      /etc/confluent/docker/configure
      /etc/confluent/docker/launch
  ready: '\[KafkaServer id=\d+\] started'
  host: localhost:32771
  container: 172.30.0.2:9092
