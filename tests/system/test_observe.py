"""A real Prometheus watches a cluster of real processes: the metrics are well formed, every panel of
our dashboards and of Strimzi's for Kafka has data, and each alert fires for its cause and ends with
it.

Needs Debian's package prometheus, and fails without it."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import urllib.parse
import urllib.request
from pathlib import Path

import pytest
from harness import ROOT, fail, free_ports, tiers, wait_for

OBSERVE = ROOT / "deploy" / "observe"
TOPIC = "orders"
GROUP = "billing"
# The same rules, only faster.
FASTER = [(r"for: \d+\w", "for: 0s"), (r"lag_seconds\) > 300", "lag_seconds) > 5"),
          (r"silence_seconds\) > 60", "silence_seconds) > 5"), (r"\[15m\]", "[20s]"),
          (r"< 3600", "< 20"), (r"sync_seconds_bucket\[5m\]", "sync_seconds_bucket[10s]")]
# What no story can cause in a short time is tried on invented values: a disk that is slow, one
# that fills up, and a certificate that is renewed.
INVENTED = """
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'ottla_disk_free_bytes{instance="a"}'
        values: '20x10 10x20 20x10'
      - series: 'ottla_disk_size_bytes{instance="a"}'
        values: '100x40'
      - series: 'ottla_journal_sync_seconds_bucket{instance="a",le="0.1"}'
        values: '0+100x10 1000+0x20 1000+100x20'
      - series: 'ottla_journal_sync_seconds_bucket{instance="a",le="0.25"}'
        values: '0+100x50'
      - series: 'ottla_journal_sync_seconds_bucket{instance="a",le="+Inf"}'
        values: '0+100x50'
      - series: 'ottla_certificate_expiry_timestamp_seconds{instance="a",file="node.crt"}'
        values: '1209900x30 9000000x10'
      - series: 'ottla_node_degraded{instance="a",node_id="2",reason="disk"}'
        values: '0x10 1x10 0x20'
      - series: 'ottla_disk_wait_seconds{instance="a",path="/data"}'
        values: '0x10 60+60x10 0x20'
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="OttlaNodeDegraded",alertstate="firing"})', eval_time: 8m}
      - expr: 'count(ALERTS{alertname="OttlaNodeDegraded",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{value: 1}]
      - {expr: 'count(ALERTS{alertname="OttlaNodeDegraded",alertstate="firing"})', eval_time: 25m}
      - {expr: 'count(ALERTS{alertname="OttlaDiskHung",alertstate="firing"})', eval_time: 8m}
      - expr: 'count(ALERTS{alertname="OttlaDiskHung",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{value: 1}]
      - {expr: 'count(ALERTS{alertname="OttlaDiskHung",alertstate="firing"})', eval_time: 25m}
      - {expr: 'count(ALERTS{alertname="OttlaCertificateExpiresSoon",alertstate="firing"})', eval_time: 12m}
      - expr: 'count(ALERTS{alertname="OttlaCertificateExpiresSoon",alertstate="firing"})'
        eval_time: 25m
        exp_samples: [{value: 1}]
      - {expr: 'count(ALERTS{alertname="OttlaCertificateExpiresSoon",alertstate="firing"})', eval_time: 35m}
      - {expr: 'count(ALERTS{alertname="OttlaDiskFillsUp",alertstate="firing"})', eval_time: 5m}
      - expr: 'count(ALERTS{alertname="OttlaDiskFillsUp",alertstate="firing"})'
        eval_time: 25m
        exp_samples: [{value: 1}]
      - {expr: 'count(ALERTS{alertname="OttlaDiskFillsUp",alertstate="firing"})', eval_time: 38m}
      - {expr: 'count(ALERTS{alertname="OttlaDiskSlow",alertstate="firing"})', eval_time: 8m}
      - expr: 'count(ALERTS{alertname="OttlaDiskSlow",alertstate="firing"})'
        eval_time: 28m
        exp_samples: [{value: 1}]
      - {expr: 'count(ALERTS{alertname="OttlaDiskSlow",alertstate="firing"})', eval_time: 48m}
"""


def address(node):
    """Where a node serves its metrics: nodes without clients have only their internal port."""
    return node.get("client") or node["internal"]


def get(url):
    with urllib.request.urlopen(url, timeout=10) as response:
        return response.read().decode()


def promtool(*arguments, text=None):
    done = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True)
    if done.returncode != 0:
        fail(f"promtool {' '.join(arguments)}: {done.stdout}{done.stderr}")


class Prometheus:
    """A Prometheus that scrapes the cluster each second, and evaluates our rules as often."""

    def __init__(self, cluster, directory):
        self.url = f"http://127.0.0.1:{free_ports(1)[0]}"
        rules = (OBSERVE / "alerts.yaml").read_text()
        for slow, fast in FASTER:
            rules, count = re.subn(slow, fast, rules)
            if count == 0:
                fail(f"no alert rule has {slow}")
        (directory / "alerts.yaml").write_text(rules)
        # The labels that Strimzi's scrape configuration adds, by which its dashboards select.
        pods = [{"targets": [address(node)],
                 "labels": {"namespace": "kafka", "strimzi_io_cluster": "my",
                            "strimzi_io_name": "my-kafka", "container": "kafka",
                            "kubernetes_pod_name": f"my-kafka-{node['id']}"}}
                for node in cluster.nodes]
        jobs = [{"job_name": "ottla", "static_configs": [{"targets": [address(node)
                                                                      for node in cluster.nodes]}]},
                {"job_name": "kafka", "metrics_path": "/metrics/kafka", "static_configs": pods}]
        # JSON is YAML, too.
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                  "rule_files": ["alerts.yaml"], "scrape_configs": jobs}
        (directory / "prometheus.yaml").write_text(json.dumps(config))
        log = open(directory / "prometheus.log", "w")
        self.process = subprocess.Popen(
            ["prometheus", f"--config.file={directory}/prometheus.yaml",
             f"--storage.tsdb.path={directory}/data", "--log.level=warn",
             f"--web.listen-address={self.url.removeprefix('http://')}"], stdout=log, stderr=log)

    def query(self, text):
        url = f"{self.url}/api/v1/query?{urllib.parse.urlencode({'query': text})}"
        try:
            return json.loads(get(url))["data"]["result"]
        except urllib.error.HTTPError as error:
            fail(f"{text}: {error.read().decode()}")

    def is_ready(self):
        """It listens before its database is open, and answers 503 until then."""
        if self.process.poll() is not None:
            fail(f"Prometheus ended with {self.process.returncode}: see prometheus.log")
        try:
            return bool(get(f"{self.url}/-/ready"))
        except OSError:
            return False

    def firing(self):
        alerts = self.query('ALERTS{alertstate="firing"}')
        return {alert["metric"]["alertname"] for alert in alerts}

    def fires(self, *names):
        wait_for(f"{names} to fire", lambda: set(names) <= self.firing(), interval=0.5, detail=self.firing)
        print(f"fired: {', '.join(names)}", flush=True)

    def is_quiet(self):
        def holds():
            # The nodes share this machine's disk: its alert must fire if and only if that is nearly full.
            disk = shutil.disk_usage(tempfile.gettempdir())
            expected = {"OttlaDiskFillsUp"} if disk.free / disk.total < 0.15 else set()
            return self.query("up") and self.firing() == expected

        wait_for("all alerts to end", holds, interval=0.5, detail=self.firing)

    def stop(self):
        self.process.terminate()
        self.process.wait(timeout=30)


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    for tool in ("prometheus", "promtool"):
        if not shutil.which(tool):
            fail(f"there is no {tool}: install Debian's package prometheus")
    cluster = start_module_cluster()
    cluster.run("topic", "create", TOPIC, "--partitions", "3", "--replication-factor", "3")
    produce(cluster, TOPIC, 1_000)
    consume(cluster, 1_000)
    return cluster


@pytest.fixture(scope="module")
def prometheus(cluster):
    directory = cluster.data_dir / "prometheus"
    directory.mkdir()
    prometheus = Prometheus(cluster, directory)
    cluster.callback(prometheus.stop)
    wait_for("Prometheus to be ready", prometheus.is_ready)
    up = f"count(up == 1) == {2 * len(cluster.nodes)}"
    wait_for("all nodes to be scraped", lambda: prometheus.query(up))
    prometheus.is_quiet()
    return prometheus


def produce(cluster, topic, count):
    cluster.produce(topic, (f"record {n}" for n in range(count)))


def consume(cluster, count):
    cluster.run("consume", TOPIC, "--group", GROUP, "--from-beginning", "--max-messages", str(count),
                "--timeout", "60s")


@pytest.mark.smoke
def test_well_formed(cluster):
    """The text, the rules and the configuration pass Prometheus' own checks."""
    for node in cluster.nodes:
        promtool("check", "metrics", text=get(f"http://{address(node)}/metrics"))
    promtool("check", "config", str(OBSERVE / "prometheus.yaml"))
    promtool("check", "rules", str(OBSERVE / "alerts.yaml"))
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(OBSERVE / "alerts.yaml", directory)
        test = Path(directory) / "test.yaml"
        test.write_text(INVENTED)
        promtool("test", "rules", str(test))


def test_own_dashboards(cluster, prometheus):
    """Every panel has data."""
    # One error, for the panel of errors.
    subprocess.run(cluster.command("topic", "delete", "missing"), capture_output=True)
    for path in sorted(OBSERVE.glob("grafana-*.json")):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel["targets"]:
                text = target["expr"].replace("$__rate_interval", "10s").replace("$instance", ".*")
                wait_for(f"data for '{panel['title']}' of {path.name}: {text}",
                         lambda: prometheus.query(text), within=30)


# How Strimzi's dashboards and alerts read Kafka's metrics, and which ones they read so.
SELECTED = '{namespace="kafka",strimzi_io_cluster="my"}'
OF_TOPIC = ('{namespace="kafka",strimzi_io_cluster="my",topic=~".+",topic!="",'
            'kubernetes_pod_name=~"my-kafka-.*"}')
READ = {
    f"sum(%s{SELECTED}) by (kubernetes_pod_name)": [
        "kafka_server_replicamanager_leadercount", "kafka_server_replicamanager_partitioncount",
        "kafka_server_replicamanager_underreplicatedpartitions", "process_open_fds",
        "kafka_cluster_partition_atminisr", "kafka_cluster_partition_underminisr",
        "kafka_controller_kafkacontroller_activecontrollercount",
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "kafka_server_raftmetrics_append_records_rate",
        "kafka_server_raftmetrics_fetch_records_rate",
        "kafka_server_raftmetrics_commit_latency_avg", "kafka_server_raftmetrics_current_leader",
        "kafka_server_raftmetrics_current_vote", "kafka_server_raftmetrics_current_epoch",
        "kafka_server_raftmetrics_high_watermark", "kafka_server_raftmetrics_log_end_offset"],
    f"sum(irate(%s{SELECTED}[5m])) by (kubernetes_pod_name)": [
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "kafka_server_kafkaserver_linux_disk_write_bytes",
        "kafka_server_kafkaserver_linux_disk_read_bytes"],
    f"sum(irate(%s{OF_TOPIC}[5m]))": [
        f"kafka_server_brokertopicmetrics_{name}_total" for name in (
            "bytesin", "bytesout", "messagesin", "totalproducerequests", "failedproducerequests",
            "totalfetchrequests", "failedfetchrequests")],
    f"sum(%s{SELECTED}) by (listener, kubernetes_pod_name)": [
        "kafka_server_socket_server_metrics_connection_count"],
    "max(%s) by (kubernetes_pod_name, current_state)": ["kafka_server_raftmetrics_current_state"],
    '%s{namespace="kafka",topic=~".+",partition=~".+"}': ["kafka_log_log_size"],
    'sum(%s{topic=~".+",namespace=~"kafka"}) by (topic)': [
        "kafka_topic_partitions", "kafka_topic_partition_replicas",
        "kafka_topic_partition_in_sync_replica", "kafka_topic_partition_under_replicated_partition",
        "kafka_topic_partition_leader_is_preferred", "kafka_topic_partition_current_offset",
        "kafka_topic_partition_oldest_offset"],
    'sum(%s{consumergroup=~".+",topic=~".+",namespace=~"kafka"}) by (consumergroup, topic)': [
        "kafka_consumergroup_current_offset", "kafka_consumergroup_lag"],
    "%s": ["kafka_broker_info", "kafka_log_logmanager_offlinelogdirectorycount",
           "kafka_server_replicamanager_underminisrpartitioncount"],
}


def test_kafka_dashboards(cluster, prometheus):
    """What dashboards for Kafka ask has an answer, and a right one."""
    for form, names in READ.items():
        for name in names:
            text = form % name
            wait_for(f"data for {text}", lambda: prometheus.query(text), within=30)
    for text, expected in [
            ("count(kafka_server_replicamanager_leadercount)", 3),
            ("sum(kafka_controller_kafkacontroller_activecontrollercount)", 1),
            (f'sum(kafka_topic_partitions{{topic="{TOPIC}"}})', 3),
            (f'sum(kafka_topic_partition_current_offset{{topic="{TOPIC}"}})', 1_000),
            (f'sum(kafka_consumergroup_lag{{consumergroup="{GROUP}"}})', 0)]:
        wait_for(f"{text} to be {expected}, not {prometheus.query(text)}",
                 lambda: [float(it["value"][1]) for it in prometheus.query(text)] == [expected])


def test_slow_group(cluster, prometheus):
    """A group stops reading, and catches up."""
    produce(cluster, TOPIC, 100)
    prometheus.fires("OttlaGroupBehind")
    lag = prometheus.query(f'sum(ottla_consumer_group_lag_records{{group="{GROUP}"}})')
    if [it["value"][1] for it in lag] != ["100"]:
        fail(f"the lag is not 100 records: {lag}")
    consume(cluster, 100)
    prometheus.is_quiet()


def test_lost_broker(cluster, prometheus):
    """A broker dies that has the only copy of one topic, and a copy of one that needs all three."""
    cluster.run("topic", "create", "alone", "--partitions", "1", "--replication-factor", "1")
    cluster.run("topic", "create", "strict", "--partitions", "1", "--replication-factor", "3",
                "--config", "min.insync.replicas=3")
    node = cluster.kill(cluster.leading_broker("alone"))
    prometheus.fires("OttlaNodeDown", "OttlaUnderReplicated", "OttlaBrokerFenced",
                     "OttlaWritesRefused", "OttlaOfflinePartitions")
    # Kafka's names are scraped by a job of their own, at other moments.
    wait_for("an alert for Kafka to fire",
             lambda: prometheus.query("kafka_server_replicamanager_underreplicatedpartitions > 0"))
    cluster.restart(node)
    prometheus.is_quiet()


def test_lost_controllers(cluster, prometheus):
    """One controller dies, and then the majority."""
    active = cluster.active_controller()
    others = [node for node in cluster.with_role("controller") if node["id"] != active]
    cluster.kill(others[0]["id"])
    prometheus.fires("OttlaControllerSilent")
    cluster.kill(others[1]["id"])
    prometheus.fires("OttlaNoActiveController")
    for node in others:
        cluster.restart(node)
    prometheus.is_quiet()


def test_damaged_copy(cluster, prometheus):
    """The only copy of a partition is damaged. Then its disk is lost, and the partition begins anew."""
    cluster.run("topic", "create", "fragile", "--partitions", "1", "--replication-factor", "1")
    produce(cluster, "fragile", 2_000)
    node = cluster.node(cluster.leading_broker("fragile"))
    topic_id = json.loads(cluster.run("topic", "describe", "fragile", "-o", "json"))[0]["topic_id"]
    # A clean stop writes everything to the segments.
    cluster.stop_node(node["id"])
    segments = sorted(Path(node["data_dir"]).rglob("partitions/*/*.log"))
    path = [path for path in segments if topic_id in str(path)][-1]
    os.truncate(path, path.stat().st_size // 2)
    cluster.restart(node)
    prometheus.fires("OttlaReplicaDamaged")
    # Its only replica may be on the same disk.
    if "alone" in cluster.topics():
        cluster.run("topic", "delete", "alone")
    cluster.kill(node["id"])
    shutil.rmtree(Path(node["data_dir"], "broker"))
    cluster.restart(node)
    prometheus.fires("OttlaOfflinePartitions")
    cluster.run("topic", "alter", "fragile", "--config", "unclean.leader.election.enable=true")
    prometheus.fires("OttlaUncleanElection")
    prometheus.is_quiet()


def test_full_disk(cluster, prometheus):
    """A broker must keep more in reserve than its disk has."""
    node = cluster.with_role("broker")[0]
    before = re.search(r"(?m)^disk_reserve_bytes = (\d+)", Path(node["config"]).read_text())[1]
    # The largest reserve that can be set is 1 TiB.
    for reserve in (min(shutil.disk_usage(node["data_dir"]).total, 1 << 40), before):
        cluster.stop_node(node["id"])
        cluster.set_config(node, "disk_reserve_bytes", reserve)
        cluster.restart(node)
        if reserve != before:
            prometheus.fires("OttlaDiskFull")
    prometheus.is_quiet()


def test_failed_disk(cluster, prometheus):
    """One of a broker's two log directories disappears, and comes back."""
    node = cluster.with_role("broker")[0]
    names = [Path(node["data_dir"]).name, "second"]
    second = cluster.set_log_dirs(node, names)["second"]
    second.rename(second.with_name("unmounted"))
    prometheus.fires("OttlaLogDirOffline")
    second.with_name("unmounted").rename(second)
    cluster.set_log_dirs(node, names)
    prometheus.is_quiet()


def test_mirror(cluster, prometheus, start_cluster):
    """A source is away, and then deletes its topic."""
    source = start_cluster("--nodes", "1", "--base-port", str(free_ports(2)[0]))
    source.run("topic", "create", "mirrored")
    cluster.run("mirror", "create", "old", "--source", source.bootstrap)
    wait_for("the copy", lambda: "mirrored" in cluster.topics())
    node = source.kill(source.nodes[0]["id"])
    prometheus.fires("OttlaMirrorBehind")
    source.restart_broker(node)
    source.run("topic", "delete", "mirrored")
    prometheus.fires("OttlaMirrorStopped")
    cluster.run("topic", "delete", "mirrored")
    prometheus.is_quiet()


def test_dead_letters(cluster, prometheus):
    """The dead-letter topic is missing."""
    cluster.run("topic", "create", "jobs")
    produce(cluster, "jobs", 1)
    settings = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": 2,
                "errors.deadletterqueue.topic.name": "dlq.jobs"}
    cluster.run("group", "alter", "workers", *tiers.options(settings))
    for _ in range(2):
        cluster.local("kafka-console-share-consumer", "--bootstrap-server", cluster.bootstrap, "--topic", "jobs",
                      "--group", "workers", "--max-messages", "1", "--release")
    prometheus.fires("OttlaDeadLettersBlocked")
    cluster.run("topic", "create", "dlq.jobs", "--config=errors.deadletterqueue.group.enable=true")
    prometheus.is_quiet()


def test_object_store(cluster, prometheus):
    """The store refuses uploads, and then returns wrong bytes."""
    store = cluster.data_dir / "objects"
    store.write_text("no directory")
    tiers.create(cluster, "tiered")
    produce(cluster, "tiered", 1)
    prometheus.fires("OttlaTieredUploadsBehind")
    cluster.run("cluster", "alter", "--config=remote.restore.point.max.age.ms=1000")
    prometheus.fires("OttlaRestorePointTooOld")
    prometheus.fires("OttlaObjectStoreBlocked")
    assert "no restore point for" in cluster.attempt("cluster", "health").stdout
    store.unlink()
    tiers.await_remote(cluster, "tiered")
    for segment in store.rglob("*.segment"):
        segment.write_bytes(segment.read_bytes().replace(b"record", b"RECORD"))
    cluster.spawn(cluster.command("consume", "tiered", "--from-beginning"))
    prometheus.fires("OttlaTieredObjectCorrupt")
    prometheus.fires("OttlaTieredRecordsLost")
    prometheus.fires("OttlaTopicsNotBackedUp")
    for manifest in store.rglob("*.manifest"):
        manifest.unlink()
    prometheus.fires("OttlaTieredObjectsRepaired")
