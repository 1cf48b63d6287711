"""Debezium, in a distributed Kafka Connect worker, captures inserts into PostgreSQL at least once.
Connect creates all topics, including the one for heartbeats."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from harness import fail, free_ports

CHANGES, HEARTBEATS = "shop.public.orders", "__debezium-heartbeat.shop"
WORKER = """
bootstrap.servers={bootstrap}
listeners={url}
group.id=connect
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
offset.flush.interval.ms=2000
plugin.discovery=service_load
"""
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "127.0.0.1", "database.user": "postgres", "database.dbname": "postgres",
    "plugin.name": "pgoutput", "topic.prefix": "shop", "heartbeat.interval.ms": 1000,
    "topic.creation.default.partitions": 3, "topic.creation.default.replication.factor": 3,
}


def start_postgres(story, port):
    """Returns the psql command for the new server."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not found:
        fail("Debian's package postgresql is not installed")
    programs, data = found[-1].parent, story.cluster.enter_context(tempfile.TemporaryDirectory())
    options = {"cwd": data}
    if os.geteuid() == 0:
        shutil.chown(data, "postgres")
        options |= {"user": "postgres", "group": "postgres", "extra_groups": []}
    subprocess.run([programs / "initdb", "-D", data, "-U", "postgres", "-A", "trust", "--no-sync",
                    "--no-locale", "-E", "UTF8"], stdout=subprocess.DEVNULL, check=True, **options)
    story.start("postgres", programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", port,
                "-k", "", "-c", "wal_level=logical", stop_signal=signal.SIGQUIT, **options)
    story.wait_for("PostgreSQL", lambda: "ready to accept connections" in story.log("postgres"))
    return [programs / "psql", "-XqtA", "-v", "ON_ERROR_STOP=1",
            f"postgresql://postgres@127.0.0.1:{port}"]


def start_connector(story, url, database_port):
    config = story.directory / "worker.properties"
    config.write_text(WORKER.format(bootstrap=story.cluster.bootstrap, url=url))
    story.java("connect", "org.apache.kafka.connect.cli.ConnectDistributed", config)
    story.wait_for("Connect", lambda: all(it in story.log("connect") for it in (
        "Kafka Connect started", "Finished starting connectors and tasks")))
    request = urllib.request.Request(
        f"{url}/connectors/shop/config", method="PUT", headers={"Content-Type": "application/json"},
        data=json.dumps({**CONNECTOR, "database.port": database_port}).encode())
    urllib.request.urlopen(request, timeout=120).close()


def run(story):
    database_port, rest_port = free_ports(2)
    psql = start_postgres(story, database_port)

    def sql(statement):
        return subprocess.check_output([*psql, "-c", statement], text=True).strip()

    sql("CREATE TABLE orders (id integer PRIMARY KEY)")
    story.feed(psql, "INSERT INTO orders VALUES ({});")
    story.number = lambda value: json.loads(value)["after"]["id"]
    start_connector(story, f"http://127.0.0.1:{rest_port}", database_port)
    story.wait_for_topics(CHANGES, HEARTBEATS)
    story.kill_each_broker(CHANGES)
    end = sql("SELECT pg_current_wal_lsn()")
    story.flows(CHANGES)
    story.audit(CHANGES, exactly_once=False)
    beats = len(story.values(HEARTBEATS))
    story.wait_for("heartbeats while idle", lambda: len(story.values(HEARTBEATS)) > beats + 2)
    # Debezium confirms a position to PostgreSQL after Connect has committed its source offset.
    confirmed = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots"
    story.wait_for("the replication slot to advance", lambda: sql(confirmed) == "t")
