# In the style of apache/kafka: a mounted server.properties, here with the minimal image.
services:
  broker:
    image: ottla
    ports: ["9092:9092"]
    volumes: ["./server.properties:/mnt/shared/config/server.properties:ro"]
x-test:
  host: localhost:9092
  container: broker:19092
  topics: {exchanged: ["PartitionCount: 4"]}
