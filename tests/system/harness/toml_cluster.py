"""A cluster whose TOML files a test writes, for settings and orders of starts that `ottla dev` does not offer."""

import json
import subprocess

from .base import free_ports
from .cluster import Cluster

SMALL_LOG = {"journal_file_bytes": 16 << 20, "tail_cache_bytes": 8 << 20}


class TomlCluster(Cluster):
    def add(self, *roles, **sections):
        """Adds a node that does not run yet. Ids count from 1. Each section is a dict of keys of its file."""
        node_id = len(self.nodes) + 1
        client, internal = (f"127.0.0.1:{port}" for port in free_ports(2))
        node = {"id": node_id, "roles": roles, "client": client, "internal": internal, "sections": sections,
                "config": self.data_dir / f"node-{node_id}.toml", "data_dir": self.data_dir / f"node-{node_id}"}
        self.nodes.append(node)
        self.bootstrap = ",".join(broker["client"] for broker in self.with_role("broker"))
        return node

    def write_config(self, node):
        """Returns the path of the node's file, which names all controllers that were added."""
        sections = {"node": {"id": node["id"], "roles": node["roles"], "data_dir": node["data_dir"]},
                    "listen": {"client": node["client"], "internal": node["internal"]},
                    "log": SMALL_LOG} | node["sections"]
        tables = [(f"[{name}]", keys) for name, keys in sections.items()]
        tables += [("[[controllers]]", {"id": controller["id"], "address": controller["internal"]})
                   for controller in self.with_role("controller")]
        with node["config"].open("w") as file:
            for header, keys in tables:
                print(header, file=file)
                for key, value in keys.items():
                    print(f"{key} = {json.dumps(value, default=str)}", file=file)
        return node["config"]

    def check_config(self, node):
        """The completed `ottla server check-config`, which may fail."""
        command = [self.ottla, "server", "check-config", "--config", self.write_config(node)]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def launch(self, node):
        """Starts a node, which is killed at the end of the cluster's `with` block. Returns its process."""
        self.write_config(node)
        return self.restart(node)

    def launch_all(self):
        """Starts all nodes, and waits until the cluster is healthy."""
        for node in self.nodes:
            self.launch(node)
        self.run("cluster", "health", "-w", "-e", "--timeout", "90s", "--brokers", len(self.with_role("broker")))
        return self

    def log(self, node):
        return (self.data_dir / f"restarted-{node['id']}.log").read_text()

    def __exit__(self, *exception):
        try:
            return super().__exit__(*exception)
        finally:
            for process in self.restarted:
                process.kill()
                process.wait()
