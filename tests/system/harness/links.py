"""Links between brokers and controllers that can be cut."""

import contextlib
import json
import socket
import threading
from pathlib import Path

from .cluster import without_object_store


class Relay:
    """One broker's way to one controller."""

    def __init__(self, target, closes):
        self.target, self.closes = target, closes
        self.is_cut = False
        self.connections = []
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=64)
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            if self.is_cut and self.closes:
                near.close()
                continue
            try:
                far = socket.create_connection(self.target)
            except OSError:
                near.close()
                continue
            self.connections += [near, far]
            for source, sink in ((near, far), (far, near)):
                threading.Thread(target=self.copy, args=(source, sink), daemon=True).start()

    def copy(self, source, sink):
        was_cut = False
        try:
            while data := source.recv(65536):
                # What was swallowed once leaves a stream that cannot go on.
                was_cut = was_cut or self.is_cut
                if not was_cut:
                    sink.sendall(data)
        except OSError:
            pass
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def cut(self):
        self.is_cut = True
        if self.closes:
            for connection in self.connections:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)


def behind_relays(cluster, closes=False, brokers_program=None):
    """Restarts the cluster so that brokers reach controllers through relays. Returns these by the ids of
    broker and controller."""
    cluster.stop()
    relays = {}
    for broker in cluster.with_role("broker"):
        config = Path(broker["config"])
        text = config.read_text()
        for controller in cluster.with_role("controller"):
            host, _, port = controller["internal"].rpartition(":")
            relay = relays[broker["id"], controller["id"]] = Relay((host, int(port)), closes)
            text = text.replace(f'"{controller["internal"]}"', f'"{relay.address}"')
        assert text != config.read_text(), f"{config} names no controller"
        config.write_text(without_object_store(text) if brokers_program else text)
    for node in cluster.nodes:
        cluster.restart(node, brokers_program if "broker" in node["roles"] else None)
    cluster.healthy()
    return relays


def active_controller(cluster):
    """Its id, or `None` during an election."""
    return json.loads(cluster.attempt("quorum", "status", "-o", "json").stdout or "{}").get("leader_id")
