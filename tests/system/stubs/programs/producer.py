import sys
from pathlib import Path

import grpc
from ottla.v1 import log_pb2 as pb
from ottla.v1.log_pb2_grpc import LogServiceStub

options = [("grpc.service_config", Path("service-config.json").read_text()),
           ("grpc.keepalive_time_ms", 3000), ("grpc.http2.ping_timeout_ms", 3000), ("grpc.http2.max_pings_without_data", 0)]
log = LogServiceStub(grpc.insecure_channel(sys.argv[1], options))
producer = log.CreateProducer(pb.CreateProducerRequest()).producer
for sequence, line in enumerate(sys.stdin, 1):
    key, value = line.split()
    records = [pb.PlainRecord(key=key, value=value)]
    log.Publish(pb.PublishRequest(topic="orders", records=records, producer=producer, sequence=sequence))
