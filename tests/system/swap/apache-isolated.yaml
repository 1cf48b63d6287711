# In the style of apache/kafka: three isolated controllers and three brokers, with the minimal image.
x-quorum: &quorum
  CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
x-controller: &controller
  <<: *quorum
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
x-broker: &broker
  <<: *quorum
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
services:
  controller-1:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 1}
  controller-2:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 2}
  controller-3:
    image: ottla
    environment: {<<: *controller, KAFKA_NODE_ID: 3}
  broker-1:
    image: ottla
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["29092:9092"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:19092,PLAINTEXT_HOST://localhost:29092
  broker-2:
    image: ottla
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["39092:9092"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:19092,PLAINTEXT_HOST://localhost:39092
  broker-3:
    image: ottla
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["49092:9092"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 6
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-3:19092,PLAINTEXT_HOST://localhost:49092
volumes: {data-1: {}, data-2: {}, data-3: {}}
x-test:
  host: localhost:29092,localhost:39092,localhost:49092
  container: broker-1:19092,broker-2:19092,broker-3:19092
  restart: broker-2
