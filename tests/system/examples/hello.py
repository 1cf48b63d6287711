"""Writes a record to the topic `orders`, then prints every record of the topic."""

import grpc
from ottla.v1 import log_pb2, log_pb2_grpc

log = log_pb2_grpc.LogServiceStub(grpc.insecure_channel("127.0.0.1:9092"))

record = log_pb2.PlainRecord(key="customer-7", value="hello from Python")
log.Publish(log_pb2.PublishRequest(topic="orders", records=[record]))

everything = log_pb2.SubscribeRequest(topic="orders", earliest=True, until_end=True)
for response in log.Subscribe(everything):
    for record in response.records:
        print(record.partition, record.offset, record.key, record.value)
