"""A real systemd, as process 1 of private namespaces on an overlay of this machine. It shares the test's network,
and knows only the units that it is given. Needs root and cgroup v2."""

import contextlib
import os
import subprocess
from pathlib import Path

from .base import run, wait_for

# Arguments: the test's directory, and the program. `etc`, `units` and `state` stay visible in that directory.
BOOT = """cd "$0"
mount -t tmpfs overlay layers
mkdir layers/upper layers/work
mount -t overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work overlay root
mkdir -p root/etc/ottla root/var/lib/ottla root/units root/machine
touch root/usr/local/bin/ottla
mount --bind "$1" root/usr/local/bin/ottla
mount --bind etc root/etc/ottla
mount --bind state root/var/lib/ottla
mount --bind units root/units
mount -t proc proc root/proc
mount -o bind,ro root/proc/sys root/proc/sys
mount -t sysfs -o ro sysfs root/sys
mount -t cgroup2 cgroup2 root/sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs root/dev
mkdir root/dev/pts root/dev/shm
mount -t devpts devpts root/dev/pts
ln -s pts/ptmx root/dev/ptmx
for device in null zero full random urandom; do
    touch root/dev/$device
    mount --bind /dev/$device root/dev/$device
done
pivot_root root root/machine
cd /
umount --lazy machine
id ottla || useradd --system --user-group ottla
exec env -i container=test SYSTEMD_UNIT_PATH=/units SYSTEMD_GENERATOR_PATH=/none /lib/systemd/systemd
"""
TARGETS = ["default", "sysinit", "basic", "network-online"]


class Systemd(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.directory, self.pid = directory, None
        self.etc, self.state, self.units = (directory / name for name in ("etc", "state", "units"))
        for name in ("etc", "state", "units", "layers", "root"):
            (directory / name).mkdir()
        for target in TARGETS:
            (self.units / f"{target}.target").write_text("[Unit]\nDefaultDependencies=no\n")

    def boot(self, program):
        """`program` becomes /usr/local/bin/ottla."""
        cgroup = self.enter_context(own_cgroup())
        log = self.enter_context((self.directory / "boot.log").open("w"))
        command = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup, "unshare", "--mount", "--uts", "--ipc",
                   "--pid", "--cgroup", "--kill-child", "sh", "-ec", BOOT, self.directory, program]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        detail = Path(log.name).read_text
        self.pid = wait_for("the namespaces", lambda: children.read_text().strip(), detail=detail)
        # Until systemd runs, systemctl could reach the machine's own.
        wait_for("systemd runs", lambda: Path(f"/proc/{self.pid}/comm").read_text() == "systemd\n", detail=detail)
        wait_for("systemd answers", lambda: self.attempt("is-active", "default.target").returncode == 0, detail=detail)

    def command(self, *arguments):
        return ["nsenter", "--target", self.pid, "--mount", "--pid", "--cgroup", "systemctl", *arguments]

    def attempt(self, *arguments):
        return subprocess.run(self.command(*arguments), capture_output=True, text=True, timeout=120, check=False)

    def systemctl(self, *arguments):
        return run(*self.command(*arguments), timeout=120)

    def show(self, unit, name):
        return self.systemctl("show", "--value", "--property", name, unit).strip()


@contextlib.contextmanager
def own_cgroup():
    mount = run("findmnt", "--noheadings", "--first-only", "--types", "cgroup2", "--output", "TARGET").strip()
    [current] = (line.removeprefix("0::") for line in Path("/proc/self/cgroup").read_text().split() if line.startswith("0::"))
    cgroup = Path(f"{mount}{current}") / f"ottla-test-{os.getpid()}"
    cgroup.mkdir()
    try:
        yield cgroup
    finally:
        wait_for("the processes end", lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
        for folder, _, _ in cgroup.walk(top_down=False):
            folder.rmdir()
