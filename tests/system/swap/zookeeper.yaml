# In the style of wurstmeister/kafka, which runs as root. The ZooKeeper service is removed.
services:
  kafka:
    image: ottla-kafka
    user: "0"
    command: start-kafka.sh
    ports: ["9092:9092"]
    volumes: ["data:/kafka"]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_LISTENERS: INSIDE://:9093,OUTSIDE://:9092
      HOSTNAME_COMMAND: echo kafka
      KAFKA_ADVERTISED_LISTENERS: INSIDE://_{HOSTNAME_COMMAND}:9093,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CREATE_TOPICS: input:2:1,state:1:1:compact
    healthcheck:
      test: [CMD, nc, -z, localhost, "9092"]
volumes:
  data:
x-test:
  host: localhost:9092
  container: kafka:9093
  topics: {input: ["PartitionCount: 2"], state: [cleanup.policy=compact]}
  restart: kafka
