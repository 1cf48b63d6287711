import sys
import time
from pathlib import Path

import grpc
from ottla.v1 import log_pb2 as pb
from ottla.v1.log_pb2_grpc import LogServiceStub

options = [("grpc.service_config", Path("service-config.json").read_text()),
           ("grpc.keepalive_time_ms", 3000), ("grpc.http2.ping_timeout_ms", 3000), ("grpc.http2.max_pings_without_data", 0)]
log = LogServiceStub(grpc.insecure_channel(sys.argv[1], options))
while True:
    stream = log.Subscribe(pb.SubscribeRequest(topic="orders", group="copier", earliest=True, read_committed=True,
                                               as_bytes=True, status_interval_ms=10_000))
    try:
        producer = log.CreateProducer(pb.CreateProducerRequest(transactional_id=sys.argv[2])).producer
        for sequence, response in enumerate((it for it in stream if it.records), 1):
            records = [pb.PlainRecord(key_bytes=it.key_bytes if it.HasField("key_bytes") else None,
                                      value_bytes=it.value_bytes, null_value=not it.HasField("value_bytes"),
                                      headers=it.headers, timestamp_ms=it.timestamp_ms) for it in response.records]
            writes = [pb.TopicRecords(topic="invoices", records=records)]
            log.PublishAtomic(pb.PublishAtomicRequest(
                producer=producer, sequence=sequence, writes=writes, ack_tokens=[response.ack_token]))
    except grpc.RpcError as error:
        print(error.details(), file=sys.stderr)
        stream.cancel()
        time.sleep(1)
