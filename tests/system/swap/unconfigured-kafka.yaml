# docker run -p 9092:9092 -v data:/var/lib/ottla ottla-kafka
services:
  kafka:
    image: ottla-kafka
    ports: ["9092:9092"]
    volumes: ["data:/var/lib/ottla"]
volumes:
  data:
x-test:
  host: localhost:9092
  restart: kafka
