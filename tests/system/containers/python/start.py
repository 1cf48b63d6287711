"""Runs its arguments against Testcontainers' Kafka, without and with KRaft."""

import os
import subprocess
import sys

from testcontainers.kafka import KafkaContainer

for container in (KafkaContainer("ottla-kafka:8.0.0"), KafkaContainer("ottla-kafka:8.0.0").with_kraft()):
    with container:
        subprocess.run(sys.argv[1:], env=os.environ | {"BOOTSTRAP": container.get_bootstrap_server()}, check=True)
