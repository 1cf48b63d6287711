"""The operator on a real Kubernetes control plane, while it is killed again and again.

Needs the operator, micromamba for the control plane, which is kept in ~/.cache/ottla, and the released
versions (tests/compat/README.md). The nodes are real processes (kubelet.py)."""

import contextlib
import json
import random
import shutil
import subprocess
import threading
import time

import pytest
from harness import ROOT, Cluster, Writer, audit, releases, wait_for
from harness.s3 import BUCKET, S3

from kubernetes.control_plane import ControlPlane
from kubernetes.kubelet import ZONE, Kubelet

NAMESPACE = "shop"
CHART = ROOT / "deploy/kubernetes/chart"
BEGAN = time.monotonic()
NODE_SETTINGS = {"log": {"journal_file_bytes": 16777216, "checkpoint_bytes": 33554432,
                         "tail_cache_bytes": 8388608, "disk_reserve_bytes": 67108864}}
CLUSTER = {
    "apiVersion": "ottla.io/v1alpha1", "kind": "OttlaCluster",
    "metadata": {"name": "demo", "namespace": NAMESPACE},
    "spec": {
        "version": "one",
        "pools": [{"name": "nodes", "replicas": 3, "storage": {"size": "1Gi"}},
                  {"name": "more", "roles": ["broker"], "replicas": 0, "storage": {"size": "1Gi"}}],
        "racks": {"topologyKey": ZONE},
        "security": {"oldAuthorityDays": 0},
        "config": NODE_SETTINGS,
        "clusterConfig": {"num.partitions": "3"},
    },
}


def say(text):
    print(f"{time.monotonic() - BEGAN:6.1f} s  {text}", flush=True)


class Failed(AssertionError):
    pass


class Story(contextlib.ExitStack):
    def start(self, directory, ottla, operator, release):
        self.directory, self.release = directory, release
        self.plane = ControlPlane(directory, self.own)
        images = {}
        for version in ("one", "two", "0.5.0"):
            copy = directory / version / "ottla"
            copy.parent.mkdir()
            shutil.copy(ottla, copy)
            images[f"ottla:{version}"] = copy
        images["ottla-operator:0.5.0"] = operator
        nodes = {"k1": "a", "k2": "b", "k3": "c"}
        self.kubelet = Kubelet(self.plane, directory, nodes, images)
        self.kubelet.start()
        self.callback(self.kubelet.stop)
        self.ottla = images["ottla:one"]
        self.kills, self.killing = 0, threading.Event()
        self.callback(self.killing.clear)

    def own(self, name, command):
        with (self.directory / f"{name}.log").open("wb") as log:
            process = subprocess.Popen([str(part) for part in command], stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)

    # Kubernetes

    def kubectl(self, *arguments, **options):
        return self.plane.kubectl("-n", NAMESPACE, *arguments, **options)

    def apply(self, thing):
        self.kubectl("apply", "-f", "-", text=json.dumps(thing))

    def change(self, patch, kind="ottlacluster", name="demo"):
        self.kubectl("patch", kind, name, "--type=merge", "-p", json.dumps(patch))

    def change_pool(self, index, **fields):
        cluster = self.read("ottlacluster", "demo")
        pools = cluster["spec"]["pools"]
        pools[index].update(fields)
        self.change({"spec": {"pools": pools}})

    def read(self, kind, name):
        return json.loads(self.kubectl("get", kind, name, "-o", "json"))

    def names(self, kind, *arguments):
        listed = self.kubectl("get", kind, *arguments, "-o", "name").split()
        return [name.split("/")[1] for name in listed]

    def condition(self, kind, name, condition):
        """A condition of the resource, if it is about what the resource is now."""
        found = self.read(kind, name)
        for it in found.get("status", {}).get("conditions", []):
            if it["type"] == condition and \
                    it["observedGeneration"] == found["metadata"]["generation"]:
                return it
        return {"status": "Unknown", "message": "no status yet"}

    def wait(self, what, condition, within=120):
        """Waits until the condition returns something true."""
        return wait_for(what, condition, within, 0.2, lambda: self.kubectl(
            "get", "ottlacluster,ottlatopic,ottlauser,pods", "-o", "wide"))

    def settled(self, within=150):
        """Waits until the operator has nothing left to do."""
        self.wait("the cluster as it should be", within=within, condition=lambda: (
            self.condition("ottlacluster", "demo", "Progressing")["status"] == "False"
            and self.condition("ottlacluster", "demo", "Ready")["status"] == "True"))

    def is_ready(self, kind, name):
        return self.condition(kind, name, "Ready")["status"] == "True"

    # Ottla

    def run(self, *arguments, user="demo-admin", text=None, check=True):
        """What a command prints that runs as a user of the cluster."""
        config = self.kubelet.export(NAMESPACE, user) / "client.toml"
        command = self.kubelet.inside(self.ottla, *arguments, "--client-config", config)
        done = subprocess.run(command, input=text, text=True, capture_output=True, timeout=120)
        if check and done.returncode != 0:
            raise Failed(f"ottla {' '.join(arguments)} ended with {done.returncode}: {done.stderr}")
        return done.stdout if check else done

    # The operator

    def kill_operator(self):
        """Kills the operator at random times, until `killing` is cleared."""
        chance = random.Random(7)
        while self.killing.wait(timeout=600) and self.plane:
            time.sleep(chance.uniform(1.5, 8))
            if self.killing.is_set():
                self.kills += self.kubelet.kill("app.kubernetes.io/name", "ottla-operator")


def write_steadily(story):
    config = story.kubelet.export(NAMESPACE, "demo-admin") / "client.toml"
    command = story.kubelet.inside(story.ottla, "produce", "steady", "--client-config", config)
    return Writer(story, command=command, line=str, burst=1, interval=0.01)


def audit_steady(story, writer):
    written = range(writer.stop(60))
    read = story.run("consume", "steady", "--from-beginning", "--until-end")
    audit("steady", written, map(int, read.split()))


def manifests(story):
    """Everything that users are given is accepted."""
    helm = story.plane.bin / "helm"
    subprocess.run([helm, "lint", "--quiet", CHART], check=True, stdout=subprocess.DEVNULL)

    def rendered(*options):
        command = [helm, "template", "ottla", CHART, "--namespace", NAMESPACE, *options]
        return subprocess.run(command, check=True, text=True, capture_output=True).stdout
    story.plane.kubectl("create", "namespace", NAMESPACE)
    story.plane.kubectl("apply", "--server-side", "-f", CHART / "crds.yaml")
    story.plane.kubectl("wait", "--for=condition=Established", "crd", "--all")
    for options in ([], ["--set", "allNamespaces=true"]):
        story.kubectl("apply", "--dry-run=server", "-f", "-", text=rendered(*options, "--set",
                                                                            "crds=false"))
    for file in ("sample.yaml", "plain/ottla.yaml"):
        story.kubectl("apply", "--dry-run=server", "-f", CHART.parent / file)
    wrong = [("spec", "pools", [{"name": "n", "roles": ["broker"], "replicas": 1,
                                 "storage": {"size": "1Gi"}}]),
             ("spec", "listener", {"type": "proxy", "host": "b.example.com"}),
             ("spec", "listeners", [{"name": "a", "containerPort": 9093}]),
             ("spec", "listeners", [{"name": it, "containerPort": 9094} for it in "ab"]),
             ("spec", "listeners", [{"name": "a", "containerPort": 9094, "clientAuth": "none"}]),
             ("spec", "volumes", [{"name": "without-source"}]),
             ("metadata", "name", "a.b")]
    for section, key, value in wrong:
        cluster = json.loads(json.dumps(CLUSTER))
        cluster[section][key] = value
        refused = story.kubectl("apply", "--dry-run=server", "-f", "-", text=json.dumps(cluster),
                                check=False)
        if refused.returncode == 0:
            raise Failed(f"{key}: {value} was accepted")
    story.kubectl("apply", "--server-side", "-f", "-", text=rendered())
    say("the chart, the sample and the plain manifests are accepted; wrong clusters are refused")


def first_record(story):
    story.apply(CLUSTER)
    story.settled()
    story.level = json.loads(story.run("cluster", "upgrade", "--dry-run", "-o", "json"))["level"]
    story.run("topic", "create", "hello")
    story.run("produce", "hello", text="world\n")
    read = story.run("consume", "hello", "--from-beginning", "--max-messages", "1")
    brokers = json.loads(story.run("broker", "list", "-o", "json"))
    if read != "world\n" or sorted(it["rack"] for it in brokers) != ["a", "b", "c"]:
        raise Failed(f"{read} {brokers}")
    command = story.kubelet.inside_pod("demo-1-0", "/ottla", "topic", "list", "-o", "json")
    listed = subprocess.run(command, check=True, capture_output=True, text=True, timeout=30)
    if "hello" not in listed.stdout:
        raise Failed(f"commands in a pod do not see the topic: {listed.stdout}")
    say("a new cluster has a node in each zone, and its first record is read")


def topics_and_users(story):
    spec = {"cluster": "demo", "partitions": 3, "config": {"retention.ms": "3600000"}}
    topic = {"apiVersion": "ottla.io/v1alpha1", "kind": "OttlaTopic",
             "metadata": {"name": "steady"}, "spec": spec}
    story.apply(topic)
    permissions = [{"resource": "topic", "name": "steady", "operations": ["read"]}]
    for name, authentication in (("ann", "certificate"), ("bob", "password"),
                                 ("admin", "password")):
        story.apply({"apiVersion": "ottla.io/v1alpha1", "kind": "OttlaUser",
                     "metadata": {"name": name}, "spec": {
                         "cluster": "demo", "authentication": authentication,
                         "permissions": permissions, "quotas": {"consumerByteRate": 1000000}}})
    story.wait("a topic", lambda: story.is_ready("ottlatopic", "steady"))
    for name in ("ann", "bob"):
        story.wait(f"user {name}", lambda name=name: story.is_ready("ottlauser", name))
        story.run("consume", "steady", "--from-beginning", "--until-end", user=name)
        refused = story.run("produce", "steady", text="no\n", user=name, check=False)
        if refused.returncode == 0:
            raise Failed(f"{name} may write")
    story.wait("the refusal of a super user's name", lambda: story.condition(
        "ottlauser", "admin", "Ready").get("reason") == "ReservedName")
    if "admin" in story.names("secret"):
        raise Failed("an OttlaUser got the credentials of a super user")
    version = story.read("ottlauser", "bob")["status"]["passwordVersion"]
    story.kubectl("label", "secret", "bob", "team=shop")
    story.change({"spec": {"quotas": {"consumerByteRate": 2000000}}}, "ottlauser", "bob")
    story.wait("a new quota", lambda: story.is_ready("ottlauser", "bob"))
    if story.read("ottlauser", "bob")["status"]["passwordVersion"] != version:
        raise Failed("a label made the operator store the password again")
    say("a topic and two users are made; each user may only do what the resource says")


def setting(story):
    story.kubectl("create", "serviceaccount", "nodes")
    story.kubectl("create", "configmap", "extra", "--from-literal=file=mounted")
    story.change({"spec": {
        "config": {"limits": {"connections": 900}}, "podSecurityContext": {},
        "serviceAccountName": "nodes", "imagePullSecrets": [{"name": "registry"}],
        "env": [{"name": "EXTRA", "value": "/mnt/extra/file"}],
        "volumes": [{"name": "extra", "configMap": {"name": "extra"}}],
        "volumeMounts": [{"name": "extra", "mountPath": "/mnt/extra"}]}})
    story.settled()
    command = story.kubelet.inside_pod("demo-1-0", "/bin/sh", "-c", 'cat "$EXTRA"')
    pod = story.read("pod", "demo-1-0")["spec"]
    found = (subprocess.check_output(command, text=True, timeout=30), pod["serviceAccountName"],
             pod.get("imagePullSecrets"), pod["securityContext"].get("runAsUser"))
    if found != ("mounted", "nodes", [{"name": "registry"}], None):
        raise Failed(f"the pod has {found}")
    say("changed settings and fields of pods restart the nodes one by one")


def drills(story):
    def result():
        status = story.read("ottladrill", "weekly").get("status", {})
        passed = [it for it in status.get("conditions", []) if it["type"] == "Passed"]
        return passed[0] | {"job": status["lastJob"]} if passed else {}

    story.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "reports"},
                 "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    story.apply({"apiVersion": "ottla.io/v1alpha1", "kind": "OttlaDrill", "metadata": {"name": "weekly"},
                 "spec": {"cluster": "demo", "drill": "rack", "schedule": "0 0 29 2 *", "user": "ann",
                          "reportsClaim": "reports"}})
    story.wait("a refusal", lambda: "does not allow drills" in story.condition(
        "ottladrill", "weekly", "Ready")["message"])
    story.change({"spec": {"config": {"drills": {"enabled": True}}}})
    story.settled()
    story.wait("a schedule", lambda: story.is_ready("ottladrill", "weekly"))
    story.kubectl("create", "job", "by-hand", "--from=cronjob/weekly-drill")
    refused = story.wait("a run by hand", result)
    if refused["reason"] != "Error" or "may not alter the cluster" not in refused["message"]:
        raise Failed(f"a user without Alter got {refused}")
    story.change({"spec": {"user": None, "schedule": "* * * * *"}}, "ottladrill", "weekly")
    story.wait("a scheduled run", lambda: len(story.names("job")) > 1)
    story.change({"spec": {"suspend": True}}, "ottladrill", "weekly")
    passed = story.wait("its end", lambda: result()["job"] != "by-hand" and result())
    volume = story.kubelet.volume(story.read("pvc", "reports")["spec"]["volumeName"])
    reports = [json.loads(it.read_text()) for it in volume.glob("*.json")]
    if passed["status"] != "True" or not reports[0]["rounds"][0]["victims"] or not list(volume.glob("*.html")):
        raise Failed(f"{passed} {reports}")
    story.kubectl("delete", "ottladrill/weekly", "pvc/reports", "--wait=false")
    story.wait("the end of the drill", lambda: not story.names("cronjob,job") and "reports" not in story.names("pvc"))
    story.settled()
    say("a drill runs on its schedule, and leaves its reports; without the setting or the ACL it does not")


def mirror(story):
    """The source is a second secured cluster, and its Secret has the client.properties."""
    def ready():
        return story.condition("ottlamirror", "old", "Ready")

    pool = {"name": "n", "replicas": 1, "storage": {"size": "1Gi"}}
    story.apply({**CLUSTER, "metadata": {"name": "old"}, "spec": {
        "version": "one", "pools": [pool], "config": NODE_SETTINGS, "volumesOnDeletion": "delete"}})
    story.wait("the source", lambda: story.is_ready("ottlacluster", "old"))
    story.run("topic", "create", "moved", user="old-admin")
    story.run("produce", "moved", user="old-admin", text="one\n")
    story.apply({"apiVersion": "ottla.io/v1alpha1", "kind": "OttlaMirror", "metadata": {"name": "old"}, "spec": {
        "cluster": "demo", "onDeletion": "delete", "config": {"source.config.file": "old/client.properties"}}})
    story.wait("a refusal", lambda: "mirrors.config_dir" in ready()["message"])
    story.change({"spec": {"config": {"mirrors": {"config_dir": "/mnt/mirrors"}},
                           "volumes": [{"name": "old", "secret": {"secretName": "old-admin"}}],
                           "volumeMounts": [{"name": "old", "mountPath": "/mnt/mirrors/old"}]}})
    story.settled()
    story.wait("the copy", lambda: ready()["status"] == "True" and story.run(
        "consume", "moved", "--from-beginning", "--until-end", check=False).stdout == "one\n")
    story.change({"spec": {"config": {"topics.include": "moved"}}}, "ottlamirror", "old")
    story.wait("a setting", lambda: "topics.include" in story.run("mirror", "status", "-o", "json"))
    story.kubectl("delete", "ottlamirror/old", "--wait=false")
    story.wait("a reason to wait", lambda: "read-only topics" in ready()["message"])
    story.run("mirror", "promote", "old", "--all")
    story.wait("the end of the mirror", lambda: not story.names("ottlamirror"))
    story.run("produce", "moved", text="two\n")
    story.run("topic", "delete", "moved")
    story.change({"spec": {"config": {"mirrors": None}, "volumes": None, "volumeMounts": None}})
    story.settled()
    story.kubectl("delete", "ottlacluster", "old")
    story.wait("the end of its volume", lambda: "data-old-1" not in story.names("pvc"))
    say("a mirror copies a secured cluster, and is deleted after its promotion")


def ipv6(story):
    """A cluster whose Service has IPv6. The kubelet has none, so the pod is never scheduled."""
    story.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "six-nodes"}, "spec": {
        "clusterIP": "None", "ipFamilies": ["IPv6"], "selector": {"ottla.io/cluster": "six"}}})
    pool = {"name": "n", "replicas": 1, "storage": {"size": "1Gi"}, "nodeSelector": {"no": "node"}}
    story.apply({**CLUSTER, "metadata": {"name": "six"}, "spec": {
        "version": "one", "pools": [pool], "volumesOnDeletion": "delete"}})
    story.wait("a pod and a budget", lambda: {"six-1-0", "six"} <= set(story.names("pods,pdb")))
    file = story.read("pod", "six-1-0")["metadata"]["annotations"]["ottla.io/file"]
    if 'internal = "[::]:9093"' not in file:
        raise Failed(f"the node does not listen on IPv6:\n{file}")
    if story.read("pdb", "six")["spec"].get("minAvailable") != 1:
        raise Failed("a cluster that does not answer allows an eviction")
    story.kubectl("delete", "ottlacluster", "six")
    story.wait("the end of its volume", lambda: "data-six-1" not in story.names("pvc"))
    say("nodes listen on IPv6 where their Service has it")


def scale(story):
    story.change_pool(1, replicas=2)
    story.settled()
    story.run("topic", "create", "wide", "--partitions", "10")
    story.run("produce", "wide", text="".join(f"{n}\n" for n in range(100)))
    partitions = story.run("topic", "describe", "wide")
    story.change_pool(1, replicas=0)
    story.settled()
    brokers = [it["id"] for it in json.loads(story.run("broker", "list", "-o", "json"))]
    read = story.run("consume", "wide", "--from-beginning", "--until-end").split()
    left = story.names("statefulset,secret,pvc", "-l", "ottla.io/pool=more")
    if brokers != [1, 2, 3] or len(read) != 100 or left:
        raise Failed(f"{brokers}, {len(read)} records, {left}\n{partitions}")
    say("two brokers join, hand over their replicas and leave")


def quorum(story, *expected):
    """Checks who votes, and that nobody else is in the quorum."""
    found = json.loads(story.run("quorum", "status", "-o", "json"))
    voters = sorted(it["node_id"] for it in found["voters"])
    if voters != list(expected) or found["observers"]:
        raise Failed(f"not {expected} vote, but {found}")


def controllers(story):
    def pods():
        return {name: story.read("pod", name)["metadata"]["uid"] for name in (
            "demo-1-0", "demo-2-0", "demo-3-0")}
    before = pods()
    # The number also changes back in the middle.
    for wanted, begins in [(5, "adds controller"), (3, None), (5, None),
                           (3, "removes controller"), (5, None), (3, None)]:
        story.change_pool(0, replicas=wanted)
        if begins:
            story.wait(f"an operator that {begins}", lambda begins=begins: (
                begins in story.condition("ottlacluster", "demo", "Progressing")["message"]))
        else:
            story.settled(within=240)
            quorum(story, *range(1, wanted + 1))
    if pods() != before:
        raise Failed("nodes were restarted because the quorum changed")
    say("three controllers become five, and three again")


def rename(story):
    """Other nodes take over, and the first ones come back."""
    for name, nodes in ("others", (4, 5, 6)), ("nodes", (1, 2, 3)):
        story.change_pool(0, name=name)
        story.settled(within=300)
        quorum(story, *nodes)
        if story.names("pvc") != [f"data-demo-{node}" for node in nodes]:
            raise Failed(f"the volumes are {story.names('pvc')}")
    say("a pool of controllers is replaced by another one, and back")


def rotate(story):
    before = story.read("secret", "demo-admin")["data"]
    # A client that never reads its Secret again.
    client = story.directory / "unaware"
    shutil.copytree(story.kubelet.export(NAMESPACE, "demo-admin"), client, symlinks=True)

    def authority():
        return story.read("secret", "demo-authority")["data"].keys()
    story.change({"spec": {"security": {"rotate": "today", "oldAuthorityDays": 7}}})
    story.wait("another authority", within=150, condition=lambda: "old.crt" in authority())
    story.settled()
    command = story.kubelet.inside(story.ottla, "topic", "list", "--client-config",
                                   client / "client.toml")
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    story.change({"spec": {"security": {"oldAuthorityDays": 0}}})
    story.wait("the end of the old authority", within=150, condition=lambda: (
        authority().isdisjoint(["next.crt", "old.crt"])
        and story.read("secret", "demo-admin")["data"]["ca.crt"] != before["ca.crt"]))
    story.settled()
    say("the authority and all certificates are replaced; clients may know only the old one until "
        "its time is over")


def upgrade(story):
    story.change({"spec": {"version": "two"}})
    story.settled()
    images = story.kubectl("get", "pods", "-l", "ottla.io/cluster=demo", "-o",
                           "jsonpath={.items[*].spec.containers[0].image}").split()
    if set(images) != {"ottla:two"}:
        raise Failed(f"the nodes run {images}")
    say("another version runs on all nodes")


def grow(story):
    story.change({"allowVolumeExpansion": False}, "storageclass", "standard")
    story.change_pool(0, storage={"size": "3Gi"})
    story.wait("a refused resize", lambda: story.condition(
        "ottlacluster", "demo", "Progressing").get("reason") == "VolumeResizeFailed")
    story.kubectl("delete", "secret", "demo-3")
    story.wait("a new certificate meanwhile", lambda: "demo-3" in story.names("secret"))
    story.change_pool(0, storage={"size": "1Gi"})
    story.settled()
    story.change({"allowVolumeExpansion": True}, "storageclass", "standard")
    story.change_pool(0, storage={"size": "2Gi"})
    story.wait("larger volumes", lambda: all(
        story.read("pvc", f"data-demo-{node}")["status"]["capacity"]["storage"] == "2Gi"
        for node in (1, 2, 3)))
    story.settled()
    say("volumes grow if their class allows it; a refusal stops nothing else")


def drift(story):
    story.run("cluster", "alter", "--config", "num.partitions=9")
    story.run("topic", "alter", "steady", "--config", "retention.ms=5")
    story.kubectl("delete", "service", "demo-nodes", "demo-bootstrap")
    story.kubectl("delete", "statefulset", "demo-2", "--cascade=orphan")
    story.kubectl("delete", "secret", "demo-3")
    story.change({"spec": {"minAvailable": None, "maxUnavailable": 3}}, "pdb", "demo")
    story.wait("the objects", lambda: {"demo-nodes", "demo-bootstrap"} <= set(
        story.names("service")) and "demo-2" in story.names("statefulset")
        and "demo-3" in story.names("secret")
        and story.read("pdb", "demo")["spec"].get("minAvailable") == 2
        and story.read("pdb", "demo")["status"]["disruptionsAllowed"] == 1)

    def is_corrected():
        described = story.run("cluster", "describe", "-o", "json", check=False)
        if described.returncode != 0:
            # A Service that was made anew has no address yet.
            return False
        cluster = json.loads(described.stdout)
        partitions = [it["value"] for it in cluster["configs"] if it["name"] == "num.partitions"]
        return partitions == ["3"] and "3600000" in story.run(
            "topic", "describe", "steady", "-o", "json")
    story.wait("the settings", is_corrected, within=90)
    story.settled()
    say("deleted and changed objects and settings are corrected")


def broken(story):
    story.change({"spec": {"config": {"log": {"no_such_key": 1}}}})
    message = story.wait("a reason", lambda: next(
        (it["message"] for it in [story.condition("ottlacluster", "demo", "Progressing")]
         if "no_such_key" in it["message"]), None))
    story.run("topic", "create", "during", "--partitions", "1")
    story.change({"spec": {"config": {"log": {"no_such_key": None}}}})
    story.settled()
    say(f"a wrong setting stops at the first node: {message}")


def listeners(story):
    story.kubelet.extra_hosts = {str(node): f"p{node}.example.com" for node in (1, 2, 3)}
    story.change({"spec": {"listeners": [{
        "name": "partners", "containerPort": 9094, "type": "proxy", "host": "p{id}.example.com",
        "protocol": "SSL", "clientAuth": "required"}]}})
    story.settled()
    bootstrap = story.read("ottlacluster", "demo")["status"]["listeners"][0]["bootstrap"]
    brokers = story.run("broker", "list", "--bootstrap", bootstrap)
    if "p3.example.com:9094" not in brokers or "demo-3-partners" not in story.names("service"):
        raise Failed(f"{brokers} {story.names('service')}")
    story.run("consume", "hello", "--from-beginning", "--until-end", "--bootstrap", bootstrap)
    story.change({"spec": {"listeners": None}})
    story.settled()
    if story.names("service", "-l", "ottla.io/listener"):
        raise Failed("a removed listener has Services")
    say("a further listener has addresses and Services of its own, until it is removed")


def outside(story):
    story.kubelet.extra_hosts = {str(node): f"b{node}.example.com" for node in (1, 2, 3)}
    story.change({"spec": {"listener": {"type": "proxy", "host": "b{id}.example.com"}}})
    story.settled()
    bootstrap = story.read("ottlacluster", "demo")["status"]["bootstrap"]
    if bootstrap != "b1.example.com:9092,b2.example.com:9092,b3.example.com:9092":
        raise Failed(bootstrap)
    story.run("consume", "hello", "--from-beginning", "--max-messages", "1")
    say("clients reach the brokers at addresses outside")


def delete(story):
    story.kubectl("delete", "ottlauser,ottlatopic", "--all")
    story.kubectl("delete", "ottlacluster", "demo")
    label = "ottla.io/cluster=demo"
    story.wait("the end of the pods", lambda: not story.names("pods", "-l", label))
    if len(story.names("pvc")) != 3:
        raise Failed("the volumes are gone")
    cluster = json.loads(json.dumps(CLUSTER))
    cluster["spec"]["volumesOnDeletion"] = "delete"
    story.apply(cluster)
    story.settled()
    if story.run("consume", "hello", "--from-beginning", "--until-end") != "world\n":
        raise Failed("the record is gone")
    story.kubectl("delete", "ottlacluster", "demo")
    story.wait("the end of everything", lambda: not story.names(
        "pods,pvc,secret,service,statefulset,pdb,networkpolicy", "-l", label))
    say("a deleted cluster leaves its volumes, and a new one finds its records there")


def backup(story):
    s3 = story.enter_context(S3(story.directory)).start()
    story.kubectl("create", "secret", "generic", "bucket", f"--from-literal=s3.properties={s3.options()}")
    cluster = json.loads(json.dumps(CLUSTER))
    cluster["spec"] |= {"volumesOnDeletion": "delete", "clusterConfig": {"default.remote.storage.enable": "true"},
                        "volumes": [{"name": "bucket", "secret": {"secretName": "bucket"}}],
                        "volumeMounts": [{"name": "bucket", "mountPath": "/mnt/bucket"}]}
    cluster["spec"]["config"]["tiered_storage"] = {"url": f"s3://{BUCKET}", "options_file": "/mnt/bucket/s3.properties"}

    @contextlib.contextmanager
    def running():
        story.apply(cluster)
        story.settled()
        yield
        story.kubectl("delete", "ottlacluster", "demo")
        story.wait("the end of everything", lambda: not story.names(
            "pods,pvc,secret,service,statefulset,pdb,networkpolicy", "-l", "ottla.io/cluster=demo"))

    with running():
        story.run("topic", "create", "kept")
        story.run("produce", "kept", text="record\n")
        story.run("cluster", "backup", "--now")
    with running():
        story.run("cluster", "restore")
        if story.run("consume", "kept", "--from-beginning", "--until-end") != "record\n":
            raise Failed("the record is not restored")
    say("a cluster that was deleted with its volumes is restored from its bucket")


def released(story):
    finish_upgrade(story, restore_release(story))


def restore_release(story):
    """Gives the next cluster volumes that a released version wrote. Returns its feature level."""
    old = Cluster(story.release, story.directory / "released")
    story.callback(old.stop)
    old.start("--nodes", "3")
    story.kubelet.restored = {f"data-demo-{node['id']}": node["data_dir"] for node in old.nodes}
    try:
        old.run("topic", "create", "hello", "--replication-factor", "3")
        old.produce("hello", ["world"])
        return releases.feature_level(old)
    finally:
        old.stop()


def finish_upgrade(story, level):
    """A cluster keeps the feature level of its volumes until the user wants that of this build."""
    def plan():
        return json.loads(story.run("cluster", "upgrade", "--dry-run", "-o", "json"))

    def wait_for(reason):
        story.wait(f"UpgradeFinished with {reason}", lambda: story.condition(
            "ottlacluster", "demo", "UpgradeFinished").get("reason") == reason)
    story.apply({**CLUSTER, "spec": {**CLUSTER["spec"], "volumesOnDeletion": "delete"}})
    story.settled(within=240)
    wait_for("CanFinish" if level < story.level else "Finished")
    planned = plan()
    message = story.condition("ottlacluster", "demo", "UpgradeFinished")["message"]
    if planned["level_before"] != level or not all(it in message for it in planned["gains"]):
        raise Failed(f"volumes of level {level} gave {planned}, and the status says: {message}")
    story.change({"spec": {"finishUpgrades": True}})
    wait_for("Finished")
    story.settled(within=240)
    quorum(story, 1, 2, 3)
    if plan()["level_before"] != story.level:
        raise Failed(f"the upgrade is not finished: {plan()}")
    if story.run("consume", "hello", "--from-beginning", "--until-end") != "world\n":
        raise Failed("the record is gone")
    story.kubectl("delete", "ottlacluster", "demo")
    story.wait("the end of the cluster", lambda: not story.names(
        "pods,pvc,secret", "-l", "ottla.io/cluster=demo"))
    say(f"a release at level {level} is upgraded to level {story.level}. Before: {message}")


def plain(story):
    """The manifests for those who want no operator."""
    folder = story.directory / "plain"
    shutil.copytree(CHART.parent / "plain", folder)
    kubectl = folder / "kubectl"
    kubectl.write_text(f'#!/bin/sh\nexec {story.plane.bin}/kubectl --kubeconfig '
                       f'{story.plane.kubeconfig} "$@"\n')
    kubectl.chmod(0o755)
    subprocess.run([folder / "certs.sh"], check=True, capture_output=True,
                   env={"OTTLA": str(story.ottla), "KUBECTL": str(kubectl), "PATH": "/usr/bin"})
    story.plane.kubectl("apply", "-f", folder / "ottla.yaml")
    story.plane.kubectl("rollout", "status", "statefulset/ottla", "--timeout=90s")
    config = ["--client-config", folder / "certs/admin/client.toml"]
    for command, text in (["topic", "create", "t"], None), (["produce", "t"], "x\n"):
        command = story.kubelet.inside(story.ottla, *command, *config)
        subprocess.run(command, input=text, text=True, check=True, capture_output=True)
    say("the plain manifests make a cluster")


STEPS = [manifests, first_record, topics_and_users, setting, drills, mirror, ipv6, scale, controllers,
         rename, rotate, upgrade, grow, drift, broken, listeners, outside, delete, backup, released, plain]


@pytest.mark.long("kubernetes")
def test_operator(directory, ottla, pytestconfig):
    """Each step builds on the earlier ones. --only selects among those after the first three."""
    options, writer = pytestconfig.option, None
    if unknown := set(options.only or []) - {step.__name__ for step in STEPS}:
        raise Failed(f"there are no steps {unknown}")
    with Story() as story:
        story.start(directory, ottla, options.operator, releases.program(pytestconfig))
        say("the control plane runs")
        for step in STEPS:
            if options.only and step not in STEPS[:3] and step.__name__ not in options.only:
                continue
            if step is delete:
                audit_steady(story, writer)
                writer = None
            step(story)
            if step is manifests and not options.calm:
                story.killing.set()
                threading.Thread(target=story.kill_operator, daemon=True).start()
            if step is topics_and_users:
                writer = write_steadily(story)
        if writer:
            audit_steady(story, writer)
        say(f"the operator was killed {story.kills} times")
