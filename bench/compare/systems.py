"""The systems of the comparison. Each has three nodes on this machine, one process each, on its own
loopback ports."""

import json
import os
import shutil
import signal
import subprocess
import time

import machine

NODES = 3
READY = 120
SMALL_BATCH = 128 * 1024
LINGER_MS = 5
# Seconds for which a record may wait. The limit is high, so that slow systems show as slow and do
# not fail.
PATIENCE = 120
# The exit code of a load with failed records. Its measurements of the others are used.
SOME_FAILED = 3


def wait_until(what, condition, seconds=READY, step=0.005):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what} did not happen within {seconds} s")
        time.sleep(step)


class Node:
    """A process and its directory."""

    def __init__(self, number, folder):
        self.number = number
        self.folder = folder
        self.log = folder / "node.log"
        self.process = None

    @property
    def pid(self):
        return self.process.pid

    def is_running(self):
        return self.process is not None and self.process.poll() is None


class System:
    """The part that all systems share."""

    name = None
    label = None

    def __init__(self, folder, base_port, nodes=NODES):
        self.folder = folder / self.name
        self.base_port = base_port
        shutil.rmtree(self.folder, ignore_errors=True)
        self.ports = [(base_port + 2 * n, base_port + 2 * n + 1) for n in range(nodes)]
        self.nodes = [Node(n + 1, self.folder / f"node-{n + 1}") for n in range(nodes)]
        for node in self.nodes:
            node.folder.mkdir(parents=True)
            self.configure(node)

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        for node in self.nodes:
            self.spawn(node)
        wait_until(f"{self.name} serves", self.is_ready, step=0.1)

    def spawn(self, node):
        """Starts a node. Returns the position where its log begins."""
        began = node.log.stat().st_size if node.log.exists() else 0
        with open(node.log, "a") as log:
            node.process = subprocess.Popen(
                self.command(node), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                cwd=node.folder, env=self.environment())
        return began

    def environment(self):
        return dict(os.environ)

    def serves_since(self, node, began):
        """Whether the node has logged after this position that it serves."""
        if not node.is_running():
            raise RuntimeError(f"{self.name} node {node.number} ended; see {node.log}")
        with open(node.log, "rb") as log:
            log.seek(began)
            return self.serving in log.read()

    def stop(self):
        running = [node for node in self.nodes if node.is_running()]
        for node in running:
            node.process.send_signal(signal.SIGTERM)
        for node in running:
            try:
                node.process.wait(timeout=30)
            except subprocess.TimeoutExpired:
                node.process.kill()
                node.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def cpu_seconds(self):
        return sum(machine.cpu_seconds(node.pid) for node in self.nodes)

    def resident_mib(self):
        """The largest value of all nodes."""
        return max(machine.resident_mib(node.pid) for node in self.nodes)

    def call(self, *command, timeout=600, success=(0,)):
        command = [str(part) for part in command]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout,
                              cwd=self.folder, env=self.environment())
        if done.returncode not in success:
            said = (done.stderr.strip() or done.stdout.strip()).splitlines()[-5:]
            raise RuntimeError(f"{os.path.basename(command[0])} ended with {done.returncode}: "
                               f"{' / '.join(said)[-600:]}")
        return done.stdout


class Ottla(System):
    name = "ottla"
    label = "Ottla"
    serving = b"registration: registered"
    # Below the limit of metadata records for one request.
    AT_ONCE = 5_000

    def __init__(self, folder, base_port, tools, nodes=NODES):
        self.program = tools["ottla"]
        self.cores = f"cores = {tools['cores']}\n" if tools.get("cores") else ""
        super().__init__(folder, base_port, nodes)
        self.bootstrap = ",".join(f"127.0.0.1:{client}" for client, _ in self.ports)

    def configure(self, node):
        client, internal = self.ports[node.number - 1]
        voters = "".join(f'[[controllers]]\nid = {n + 1}\naddress = "127.0.0.1:{port}"\n'
                         for n, (_, port) in enumerate(self.ports))
        (node.folder / "ottla.toml").write_text(
            f'[node]\nid = {node.number}\ndata_dir = "{node.folder}/data"\n{self.cores}'
            f'[listen]\nclient = "127.0.0.1:{client}"\ninternal = "127.0.0.1:{internal}"\n{voters}')

    def command(self, node):
        return [self.program, "server", "--config", str(node.folder / "ottla.toml")]

    def is_ready(self):
        if not all(self.serves_since(node, 0) for node in self.nodes):
            return False
        try:
            self.call(self.program, "cluster", "health", "--bootstrap", self.bootstrap,
                      "--timeout", "2s")
            return True
        except RuntimeError:
            return False

    def create_topic(self, topic, partitions, **configs):
        replicas = min(3, len(self.nodes))
        options = [f"--config={key}={value}" for key, value in configs.items()]
        first = min(partitions, self.AT_ONCE)
        self.call(self.program, "topic", "create", topic, "--partitions", first,
                  "--replication-factor", replicas,
                  f"--config=min.insync.replicas={min(2, replicas)}", *options,
                  "--bootstrap", self.bootstrap, "--timeout", "300s")
        for count in range(first, partitions, self.AT_ONCE):
            self.call(self.program, "topic", "alter", topic, "--partitions",
                      min(partitions, count + self.AT_ONCE), "--bootstrap", self.bootstrap,
                      "--timeout", "300s")

    def delete_topic(self, topic):
        self.call(self.program, "topic", "delete", topic, "--bootstrap", self.bootstrap)

    def bench(self, bench, topic, *options):
        out = self.call(self.program, "bench", bench, topic, "--bootstrap", self.bootstrap,
                        "-o", "json", "--timeout", f"{PATIENCE}s", *options)
        return json.loads(out)


class KafkaClients:
    """The load through Kafka's own client."""

    # Further settings of the clients.
    client_settings = {}

    def java(self, main, *arguments, options=()):
        return ["java", *options, "-Duser.language=en", "-cp", self.class_path, main,
                *[str(argument) for argument in arguments]]

    def load(self, bench, topic, **options):
        pairs = [f"{key.replace('_', '-')}={value}" for key, value in options.items()
                 if value is not None]
        client = {"bootstrap.servers": self.bootstrap, "acks": "all", "linger.ms": LINGER_MS,
                  "delivery.timeout.ms": PATIENCE * 1_000, **self.client_settings}
        if "batch_bytes" in options:
            client["batch.size"] = options["batch_bytes"]
        pairs += [f"client.{key}={value}" for key, value in client.items()]
        out = self.call(*self.java("KafkaLoad", bench, f"topic={topic}", *pairs),
                        success=(0, SOME_FAILED))
        return json.loads(out.splitlines()[-1])


class Kafka(KafkaClients, System):
    name = "kafka"
    label = "Kafka"
    serving = b"Kafka Server started"
    # The JVM options of Kafka's start script.
    jvm = ["-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
           "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent",
           "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true"]
    log_config = """<Configuration status="warn"><Appenders><Console name="out">
<PatternLayout pattern="[%d] %p %m (%c)%n"/></Console></Appenders>
<Loggers><Root level="info"><AppenderRef ref="out"/></Root></Loggers></Configuration>"""

    def __init__(self, folder, base_port, tools, nodes=NODES):
        self.class_path = tools["kafka"]
        super().__init__(folder, base_port, nodes)
        self.bootstrap = ",".join(f"127.0.0.1:{client}" for client, _ in self.ports)

    def configure(self, node):
        client, controller = self.ports[node.number - 1]
        voters = ",".join(f"{n + 1}@127.0.0.1:{port}" for n, (_, port) in enumerate(self.ports))
        settings = {
            "process.roles": "broker,controller", "node.id": node.number,
            "controller.quorum.voters": voters, "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": node.folder / "data", "min.insync.replicas": min(2, len(self.ports)),
            "log.segment.delete.delay.ms": 0,
        }
        path = node.folder / "server.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        (self.folder / "log.xml").write_text(self.log_config)
        # Any 16 bytes in URL-safe base64 are a valid cluster id.
        self.call(*self.java("kafka.tools.StorageTool", "format", "-t", "Y29tcGFyZS1iZW5jaG1hcg",
                             "-c", path))

    def command(self, node):
        options = [*self.jvm, f"-Dlog4j2.configurationFile={self.folder / 'log.xml'}"]
        return self.java("kafka.Kafka", node.folder / "server.properties", options=options)

    def is_ready(self):
        return all(self.serves_since(node, 0) for node in self.nodes)

    def create_topic(self, topic, partitions, **configs):
        options = [part for key, value in configs.items()
                   for part in ("--config", f"{key}={value}")]
        settings = self.folder / "client.properties"
        settings.write_text("".join(f"{key}={value}\n"
                                    for key, value in self.client_settings.items()))
        self.call(*self.java("org.apache.kafka.tools.TopicCommand", "--bootstrap-server",
                             self.bootstrap, "--command-config", settings, "--create", "--topic",
                             topic, "--partitions", partitions, "--replication-factor",
                             min(3, len(self.nodes)), *options))

    def delete_topic(self, topic):
        self.call(*self.java("org.apache.kafka.tools.TopicCommand", "--bootstrap-server",
                             self.bootstrap, "--delete", "--topic", topic))


class OttlaKafka(KafkaClients, Ottla):
    """Ottla with the load of Kafka's clients."""

    name = "ottla-kafka"
    label = "Ottla, Kafka's protocol"

    def __init__(self, folder, base_port, tools, nodes=NODES):
        self.class_path = tools["kafka"]
        super().__init__(folder, base_port, tools, nodes)
