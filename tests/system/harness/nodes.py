"""Nodes that run from a server.properties or from KAFKA_* variables, on loopback."""

import subprocess

from .base import fail, free_ports, run, wait_for

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def write_properties(path, settings):
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items() if value is not None))
    return path


def jaas(user, password=None, accepts=()):
    """Each user's right password is its name and `-secret`."""
    users = " ".join(f'user_{it}="{it}-secret"' for it in accepts)
    return ("org.apache.kafka.common.security.plain.PlainLoginModule required "
            f'username="{user}" password="{password or user + "-secret"}" {users};')


def certificate(directory, name, subject=None, ca="ca", days=2):
    """A PEM file with a key and a certificate without extensions, as most guides for Kafka make them.
    Without a CA it signs itself."""
    def openssl(line):
        return run("openssl", *line.split(), cwd=directory)

    new = f"req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj {subject or '/CN=' + name} -keyout {name}.key"
    if ca:
        if not (directory / f"{ca}.crt").exists():
            certificate(directory, ca, ca=None)
        openssl(f"{new} -out {name}.csr")
        openssl(f"x509 -req -in {name}.csr -CA {ca}.crt -CAkey {ca}.key -days {days} -out {name}.crt")
    else:
        openssl(f"{new} -x509 -days {days} -out {name}.crt")
    both = directory / f"{name}.pem"
    both.write_text("".join((directory / it).read_text() for it in (f"{name}.key", f"{name}.crt")))
    return both


class Node:
    """It has the listeners CLIENT and BROKER if it is a broker, and CONTROLLER if it is a controller."""

    def __init__(self, nodes, id, roles):
        self.nodes, self.id, self.process, self.environment = nodes, id, None, {}
        self.ports = dict(zip(("CLIENT", "BROKER", "CONTROLLER"), free_ports(3)))
        # Nodes verify host names. librdkafka cannot resolve one where loopback is the only network.
        places = {name: f"{'127.0.0.1' if name == 'CLIENT' else 'localhost'}:{it}" for name, it in self.ports.items()}
        self.address, self.controller = places["CLIENT"], places["CONTROLLER"]
        self.data, self.output = nodes.directory / f"data-{id}", nodes.directory / f"{id}.log"
        self.output.touch()
        names = ["CLIENT", "BROKER"] * ("broker" in roles) + ["CONTROLLER"] * ("controller" in roles)
        self.settings = {"node.id": id, "process.roles": roles, "log.dirs": self.data,
                         "listeners": ",".join(f"{it}://{places[it]}" for it in names)}
        if "controller" not in roles:
            self.settings |= {"ottla.listen.internal": f"127.0.0.1:{self.ports['CONTROLLER']}",
                              "ottla.advertise.internal": self.controller}

    def file(self):
        return write_properties(self.nodes.directory / f"{self.id}.properties", self.nodes.settings | self.settings)

    def format(self, *flags, cluster="the-cluster"):
        self.nodes.tool("kafka-storage", "format", "-t", cluster, "-c", self.file(), *flags)
        return self

    def start(self):
        return self.launch(["--config", self.file()], self.environment)

    def start_from_variables(self):
        """Starts without a file, as Kafka's images do."""
        variables = {f"KAFKA_{name.upper().replace('.', '_')}": str(value)
                     for name, value in (self.nodes.settings | self.settings).items() if value is not None}
        return self.launch([], self.environment | variables)

    def launch(self, arguments, environment):
        with self.output.open("w") as log:
            self.process = subprocess.Popen([self.nodes.ottla, "server", *arguments],
                                            env=environment, stdout=log, stderr=log)
        return self

    def log(self):
        return self.output.read_text()

    def logs(self, text="Kafka Server started"):
        def has():
            has_ended = self.process.poll() is not None
            return text in self.log() or has_ended and fail(f"node {self.id} ended: {self.log()[-1000:]}")

        wait_for(f"node {self.id} logs '{text}'", has, 60)
        return self

    def restart(self):
        self.process.terminate()
        assert self.process.wait(60) == 0
        self.start().logs()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Nodes:
    def __init__(self, ottla, directory):
        self.ottla, self.directory, self.all = ottla, directory, {}
        self.settings = {"controller.listener.names": "CONTROLLER", "inter.broker.listener.name": "BROKER",
                         "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3,
                         "group.initial.rebalance.delay.ms": 0, "ottla.log.journal_file_bytes": 16 << 20}
        self.protocols()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.all.values():
            node.kill()
            print(f"--- node {node.id}\n{node.log()[-1500:]}")

    def protocols(self, client="PLAINTEXT", broker="PLAINTEXT", controller="PLAINTEXT"):
        self.settings["listener.security.protocol.map"] = f"CLIENT:{client},BROKER:{broker},CONTROLLER:{controller}"

    def add(self, roles="broker,controller"):
        node = Node(self, len(self.all) + 1, roles)
        self.all[node.id] = node
        return node

    def voters(self, count, roles="broker,controller"):
        voters = [self.add(roles) for _ in range(count)]
        self.settings["controller.quorum.voters"] = ",".join(f"{it.id}@{it.controller}" for it in voters)
        return voters

    def start(self):
        for node in [it.start() for it in self.all.values()]:
            node.logs()

    def bootstrap(self):
        return ",".join(it.address for it in self.all.values() if "broker" in it.settings["process.roles"])

    def client(self):
        """Settings of librdkafka."""
        return {"bootstrap.servers": self.bootstrap(), "log_level": 0}

    def tool(self, *arguments, **options):
        return run(self.ottla, *arguments, timeout=90, **options)

    def kafka(self, tool, *arguments, **options):
        return self.tool(f"kafka-{tool}", "--bootstrap-server", self.bootstrap(), *arguments, **options)
