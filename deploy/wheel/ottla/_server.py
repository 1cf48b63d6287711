import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import warnings
from collections.abc import Mapping
from concurrent import futures
from contextlib import ExitStack
from importlib import metadata
from pathlib import Path
from typing import Self

_READY = b"Kafka Server started"
_STOP_TIMEOUT_S = 10
_LOG_TAIL_CHARS = 4_000
_RESERVED = {"listeners", "advertised.listeners"}
# One node, groups that start at once, and little disk space.
_DEFAULTS = {
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "ottla.log.journal_file_bytes": 16 << 20,
    "ottla.log.disk_reserve_bytes": 64 << 20,
}


class StartError(RuntimeError):
    """The server did not start. The message ends with its log."""


def binary() -> Path:
    """The `ottla` program of this package, also if its environment is not on PATH."""
    for file in metadata.files("ottla") or []:
        if file.name == "ottla":
            return Path(str(file.locate())).resolve()
    raise FileNotFoundError("the package ottla is installed without its program")


class Server:
    """A running broker with an empty, temporary data directory.

    `settings` are Kafka's broker settings, such as `{"num.partitions": 3}`. The constructor returns
    once the broker serves. The broker ends with `stop()`, the `with` block, or this process.
    """

    bootstrap: str
    """The value for `bootstrap.servers`."""

    def __init__(self, settings: Mapping[str, object] | None = None, *, timeout: float = 30) -> None:
        if reserved := _RESERVED & set(settings or {}):
            raise ValueError(f"Server sets {', '.join(sorted(reserved))} itself; use its bootstrap")
        with ExitStack() as cleanup, ExitStack() as reservations:
            self._directory = Path(tempfile.mkdtemp(prefix="ottla-"))
            cleanup.callback(shutil.rmtree, self._directory, ignore_errors=True)
            self.bootstrap, controller = (_reserve_port(reservations) for _ in range(2))
            # Only Linux lets the server bind a port that is still reserved.
            if sys.platform != "linux":
                reservations.close()
            environment = _environment({
                "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{controller}",
                "log.dirs": self._directory / "data",
                **_DEFAULTS,
                **(settings or {}),
            })
            started: futures.Future[subprocess.Popen[bytes]] = futures.Future()
            ready: futures.Future[bool] = futures.Future()
            threading.Thread(target=self._run, args=(environment, started, ready), daemon=True).start()
            self._process = started.result()
            cleanup.callback(self._end_process)
            if not futures.wait([ready], timeout).done:
                raise self._start_error(f"did not serve within {timeout} s")
            if not ready.result():
                raise self._start_error(f"exited with status {self._process.wait()}")
            for typo in re.findall(r"KAFKA_\w+ has no effect; is \S+ meant\?", self.log()):
                warnings.warn(typo, stacklevel=2)
            self._cleanup = cleanup.pop_all()

    def log(self) -> str:
        """What the server has logged so far. It is removed when the server stops."""
        return (self._directory / "server.log").read_text(errors="replace")

    def stop(self) -> None:
        """Ends the server and removes its data."""
        self._cleanup.close()

    def __enter__(self) -> Self:
        if self._process.poll() is not None:
            raise StartError("this server has stopped; make a new one")
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _run(
        self,
        environment: dict[str, str],
        started: futures.Future[subprocess.Popen[bytes]],
        ready: futures.Future[bool],
    ) -> None:
        """Lives as long as the server, which on Linux dies with the thread that started it."""
        try:
            with (self._directory / "server.log").open("wb") as log:
                # In a session of its own, Ctrl-C in a debugger does not reach it.
                process = subprocess.Popen(
                    [binary(), "server", "--die-with-parent", str(os.getpid())],
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=log,
                    start_new_session=True,
                )
        except (OSError, ValueError, metadata.PackageNotFoundError) as error:
            started.set_exception(StartError(f"cannot run ottla server: {error}"))
            return
        started.set_result(process)
        with process:
            assert process.stdout is not None
            ready.set_result(any(_READY in line for line in process.stdout))
            process.stdout.read()

    def _end_process(self) -> None:
        # The data is discarded, so a controlled shutdown would only take time.
        self._process.kill()
        self._process.wait(_STOP_TIMEOUT_S)

    def _start_error(self, what: str) -> StartError:
        return StartError(f"ottla server {what}. Its log:\n{self.log()[-_LOG_TAIL_CHARS:]}")


def _reserve_port(reservations: ExitStack) -> str:
    """A free loopback address, which the kernel gives to no parallel test while it is reserved."""
    reservation = reservations.enter_context(socket.socket())
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reservation.getsockname()[1]}"


def _environment(settings: Mapping[str, object]) -> dict[str, str]:
    """The settings as KAFKA_* variables. Those of the application under test are left out."""
    foreign = ("KAFKA_", "OTTLA_", "CLUSTER_ID", "STORAGE_FORMAT_ARGS")
    environment = {name: it for name, it in os.environ.items() if not name.startswith(foreign)}
    for name, value in settings.items():
        variable = "KAFKA_" + name.upper().replace(".", "_").replace("-", "_")
        text = ",".join(map(str, value)) if isinstance(value, (list, tuple)) else str(value)
        environment[variable] = text.lower() if isinstance(value, bool) else text
    return environment
