"""Runs the services of a Compose file on the Docker engine of DOCKER_HOST, with the interface of
engine.py. The caller is in the engine's network namespace."""

import json
import re

import yaml
from harness import fail, run, wait_for

DEADLINE = 90


class ComposeProject:
    def __init__(self, services, _store, directory):
        self.directory = directory
        sources = {it.split(":")[0] for service in services.values() for it in service.get("volumes", [])}
        volumes = {it: None for it in sources if not it.startswith("./")}
        for service in services.values():
            if "healthcheck" in service:
                service["healthcheck"] |= {"interval": "1s", "retries": DEADLINE}
        (directory / "compose.yaml").write_text(yaml.safe_dump({"services": services, "volumes": volumes}))
        self.containers = {name: Container(self, name) for name in services}

    def compose(self, *arguments):
        return run("docker-compose", *arguments, cwd=self.directory, timeout=2 * DEADLINE)

    def up(self):
        self.compose("up", "--detach")

    def beside(self, *command):
        """A command of this machine, with the host names of the containers."""
        lines = ["127.0.0.1 localhost"]
        for it in json.loads(run("docker", "inspect", *self.compose("ps", "--quiet").split())):
            for network in it["NetworkSettings"]["Networks"].values():
                names = [it["Config"]["Hostname"], *(network["Aliases"] or [])]
                lines.append(f"{network['IPAddress'] or '127.0.0.1'} {' '.join(names)}")
        hosts = self.directory / "hosts"
        hosts.write_text("\n".join(lines) + "\n")
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts, *command]


class Container:
    def __init__(self, project, name):
        self.project, self.name = project, name

    def inspect(self):
        return json.loads(run("docker", "inspect", self.project.compose("ps", "--all", "--quiet", self.name).strip()))[0]

    @property
    def environment(self):
        return dict(it.split("=", 1) for it in self.inspect()["Config"]["Env"])

    def log(self):
        return self.project.compose("logs", self.name)

    def exit_status(self):
        state = self.inspect()["State"]
        return state["ExitCode"] if state["Status"] in ("exited", "restarting") else None

    def wait_until(self, what, condition):
        def check_alive():
            if self.exit_status() is not None:
                fail(f"{self.name} ended before {what}: {self.log()[-2000:]}")

        wait_for(f"{self.name}: {what}", lambda: condition() or check_alive(), DEADLINE, 0.5,
                 lambda: self.log()[-2000:])

    def await_log(self, line):
        self.wait_until(f"it logs {line}", lambda: re.search(line, self.log()))

    def await_health(self):
        self.wait_until("it is healthy", lambda: self.inspect()["State"].get("Health", {}).get("Status")
                        in (None, "healthy"))

    def await_success(self):
        wait_for(f"{self.name} ends", lambda: self.exit_status() is not None, DEADLINE, 0.5)
        if status := self.exit_status():
            fail(f"{self.name} ended with {status}: {self.log()[-2000:]}")

    def stop(self):
        self.project.compose("stop", self.name)
        self.await_success()

    def start(self):
        """Makes the container anew. Only its named volumes stay."""
        self.project.compose("up", "--detach", "--no-deps", "--force-recreate", "--renew-anon-volumes", self.name)
