"""The Python stubs, generated when this module is imported, and what the tests of single calls share."""

import queue
import sys
import threading

import grpc
import pytest
from harness import ROOT

sys.path.append(str(ROOT / "proto"))
grpc.protos("ottla/v1/common.proto")
pb, services = grpc.protos_and_services("ottla/v1/log.proto")
TIMEOUT = 60


class Log:
    """`LogService` of one broker. A call takes the fields of its request."""

    def __init__(self, address, credentials=None, compression=None):
        options = [("grpc.use_local_subchannel_pool", 1)]
        self.stub = services.LogServiceStub(grpc.secure_channel(address, credentials, options, compression) if credentials
                                            else grpc.insecure_channel(address, options, compression))

    def __getattr__(self, call):
        return lambda **fields: getattr(self.stub, call)(getattr(pb, f"{call}Request")(**fields), timeout=TIMEOUT)


def records(*values, keyed=True):
    return [pb.PlainRecord(key=str(it) if keyed else "", value=str(it)) for it in values]


def refusal(call, **fields):
    """The status code, the details and the message of a call that must fail."""
    with pytest.raises(grpc.RpcError) as raised:
        list(call(**fields))
    return f"{raised.value.code().name} {raised.value.trailing_metadata()} {raised.value.details()}"


class Subscriber:
    """Reads a stream in the background."""

    def __init__(self, log, **fields):
        self.stream, self.responses = log.Subscribe(**fields), queue.Queue()
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self):
        try:
            for response in self.stream:
                self.responses.put(response)
        except grpc.RpcError as error:
            self.responses.put(error)

    def next(self):
        return self.responses.get(timeout=TIMEOUT)
