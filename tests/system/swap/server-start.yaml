# A command that formats the storage and starts the server with Kafka's own scripts.
services:
  broker:
    image: ottla-kafka
    ports: ["9092:9092"]
    volumes: ["./server.properties:/opt/kafka/config/server.properties:ro"]
    command:
      - sh
      - -c
      - >-
        cd /opt/kafka &&
        bin/kafka-storage.sh format --standalone -t $$(bin/kafka-storage.sh random-uuid) -c config/server.properties &&
        exec bin/kafka-server-start.sh config/server.properties --override num.partitions=2
    healthcheck:
      test: /opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092
x-test:
  host: localhost:9092
  container: broker:19092
  topics: {exchanged: ["PartitionCount: 2"]}
