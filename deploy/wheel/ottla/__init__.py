"""A Kafka-compatible broker for tests: one `ottla server` process on loopback."""

from ._server import Server, StartError, binary

__all__ = ["Server", "StartError", "binary"]
