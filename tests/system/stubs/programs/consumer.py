import sys
import time

import grpc
from ottla.v1 import log_pb2 as pb
from ottla.v1.log_pb2_grpc import LogServiceStub

options = [("grpc.keepalive_time_ms", 3000), ("grpc.http2.ping_timeout_ms", 3000), ("grpc.http2.max_pings_without_data", 0)]
log = LogServiceStub(grpc.insecure_channel(sys.argv[1], options))
while True:
    stream = log.Subscribe(pb.SubscribeRequest(topic="orders", group=sys.argv[2], earliest=True, status_interval_ms=10_000))
    try:
        for response in stream:
            for record in response.records:
                print(record.key, record.value, flush=True)
            if response.records:
                log.Ack(pb.AckRequest(ack_tokens=[response.ack_token]))
    except grpc.RpcError as error:
        print(error.details(), file=sys.stderr)
        stream.cancel()
        time.sleep(1)
