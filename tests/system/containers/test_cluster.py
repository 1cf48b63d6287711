"""The images and the Compose files on a Docker engine."""

import shutil
import sys
import time

import pytest
from harness import ROOT, fail, wait_for

pytestmark = pytest.mark.long("containers")

RECORDS = 1_000


def test_the_operators_image(engine, pytestconfig):
    engine.call(ROOT / "deploy/operator/build.sh", "ottla-operator:latest", pytestconfig.option.operator)
    engine.call("docker", "run", "--rm", "ottla-operator:latest", "--version")


def test_the_compose_cluster(engine, directory, ottla):
    files = directory / "compose"
    shutil.copytree(ROOT / "deploy/compose", files)
    engine.environment["OTTLA"] = str(ottla)
    engine.call(files / "certs.sh")
    engine.environment["OTTLA_CLIENT_CONFIG"] = str(files / "certs/admin/client.toml")

    def compose(*arguments):
        engine.call("docker-compose", "-f", files / "compose.yaml", *arguments)

    def count():
        read = engine.inside(ottla, "consume", "t", "--from-beginning", "--until-end").split()
        return len(read)

    began = time.monotonic()
    compose("up", "--detach", "--wait")
    print(f"six containers are healthy after {time.monotonic() - began:.1f} s")
    # Object stores and token issuers are verified against the public CAs.
    compose("cp", "broker-4:/etc/ssl/certs/ca-certificates.crt", directory / "bundle")
    engine.inside(ottla, "topic", "create", "t", "--partitions", "3", "--config=remote.storage.enable=true")
    engine.inside(ottla, "produce", "t", input="".join(f"{n}\n" for n in range(RECORDS)))
    engine.inside(ottla, "drill", "controller", "--bootstrap", "127.0.0.1:19094", "--times", "2", "--yes")
    compose("kill", "broker-5")
    if count() != RECORDS:
        fail("records are missing while a broker is down")
    compose("down")
    compose("up", "--detach", "--wait")
    if count() != RECORDS:
        fail("records are missing after the containers were made anew")
    print("the records are there while a broker is down, and in new containers")
    engine.inside(ottla, "cluster", "backup", "--now")
    compose("down")
    engine.call("docker", "volume", "rm", *(f"compose_{it.stem}" for it in files.glob("*.toml")))
    compose("up", "--detach", "--wait")
    engine.inside(ottla, "cluster", "restore")
    if count() != RECORDS:
        fail("records are missing after a restore")
    compose("down", "--volumes")


@pytest.mark.parametrize("name", sorted(it.stem for it in (ROOT / "tests/system/swap").glob("*.yaml")))
def test_a_compose_file_for_kafka(engine, directory, ottla, name):
    engine.inside(sys.executable, "-m", "swap.case", ottla, directory, name, "docker", umask=0o022)


@pytest.mark.parametrize("image", ["ottla", "ottla-kafka"])
def test_any_user_in_group_0_runs_and_stops_a_node(engine, image):
    engine.call("docker", "run", "--detach", "--name", "node", "--user", "12345:0", image)
    wait_for("the node serves", lambda: "Kafka Server started" in engine.call("docker", "logs", "node").stdout, 30)
    # The container may end before the tool does.
    engine.call("docker", "exec", "node", "/ottla", "kafka-server-stop", check=False)
    assert engine.call("docker", "wait", "node").stdout == "0\n"
