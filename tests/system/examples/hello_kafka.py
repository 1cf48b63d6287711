"""Writes a record to the topic `orders` with a Kafka client."""

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "127.0.0.1:9092"})
producer.produce("orders", key="customer-7", value="hello from a Kafka client")
producer.flush()
