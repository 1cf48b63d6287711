import sys
import time

import grpc
from ottla.v1 import log_pb2 as pb
from ottla.v1.log_pb2_grpc import LogServiceStub

log = LogServiceStub(grpc.insecure_channel(sys.argv[1]))
while True:
    stream = log.Subscribe(pb.SubscribeRequest(topic="orders", group=sys.argv[2], earliest=True))
    try:
        for response in stream:
            for record in response.records:
                print(record.key, record.value, flush=True)
            log.Ack(pb.AckRequest(ack_tokens=[response.ack_token]))
    except grpc.RpcError as error:
        print(error.details(), file=sys.stderr)
        stream.cancel()
        time.sleep(1)
