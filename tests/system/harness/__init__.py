"""What system tests and benchmarks share. It needs only Python's standard library."""

from .base import ROOT, TARGET, fail, free_ports, is_running, pause, run, wait_for
from .cluster import Cluster, find_partitions, running_cluster
from .records import KEYED, TOPIC, Writer, audit, audit_order, audit_topic

__all__ = [
    "KEYED", "ROOT", "TARGET", "TOPIC", "Cluster", "Writer", "audit", "audit_order", "audit_topic", "fail",
    "find_partitions", "free_ports", "is_running", "pause", "run", "running_cluster", "wait_for",
]
