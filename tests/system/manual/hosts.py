"""The three hosts and the workstation of deploy/README.md, on a network of their own. Needs root.

A host's root is an overlay of this machine's, whose changes stay in memory. The packages, the system user and the
permissions of its files are real. ssh, scp, sudo and systemd are stand-ins.
"""

import shutil
import subprocess
import tarfile
from pathlib import Path

from deployed.deployment import Deployment, address
from harness import ROOT, run
from manual.pages import examples

PAGE = "../deploy/README.md"
STEPS = [it for it in examples(PAGE) if it[0].isdigit()]
ARCHIVE = "Install from the archive"
NODES = (1, 2, 3)

BOOT = """mount -t tmpfs host "$0" && cd "$0" && mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
mount --rbind /dev root/dev && mount -t proc proc root/proc && mount -t tmpfs run root/run
cp --remove-destination ../hosts root/etc/hosts && cp -r ../stand-ins root/ && mkdir root/login
ip link set lo up
exec chroot root sh -c 'cd /login && echo up && exec cat'"""

ON_HOSTS = {
    "sudo": """user=root
        if [ "$1" = -u ]; then user=$2; shift 2; fi
        exec setpriv --reuid "$user" --regid "$user" --clear-groups "$@"
        """,
    "systemctl": """unit() { grep -hs "^$1=" /{etc,lib}/systemd/system/ottla.service | cut -d= -f2-; }
        start() {
            install -d -m "$(unit StateDirectoryMode)" -o "$(unit User)" "/var/lib/$(unit StateDirectory)"
            cd / && exec < /dev/null &>> /run/journal 3> /run/running
            flock --nonblock 3 || return 0
            sudo -u "$(unit User)" $(unit ExecStartPre)
            sudo -u "$(unit User)" $(unit ExecStart) &
            echo $! > /run/pid
        }
        stop() { kill "$(cat /run/pid)"; flock /run/running true; }
        case $* in
            "enable --now ottla") start ;;
            "restart ottla") stop; start ;;
            "stop ottla") stop ;;
            *) exit 1 ;;
        esac
        """,
    "journalctl": "cat /run/journal",
}
ON_WORKSTATION = {
    "ssh": """exec nsenter --target "$(cat "$0.$1")" --net --mount --pid --root --wd \
        env -i PATH=/stand-ins:/usr/sbin:/usr/bin:/sbin:/bin bash -c "${*:2}"
        """,
    "scp": 'ssh "${2%%:*}" "cat > ${2#*:}" < "$1"',
}


def write_programs(directory, programs):
    directory.mkdir(exist_ok=True)
    for name, script in programs.items():
        (directory / name).write_text(f"#!/bin/bash -e\n{script}")
        (directory / name).chmod(0o755)


class Hosts:
    def __init__(self, manual, directory):
        self.manual, self.directory, self.network = manual, directory, Deployment()
        # What earlier examples have set in the reader's shell.
        self.variables = ""

    def __enter__(self):
        with self.network:
            self.connect()
            self.processes = self.network.pop_all()
        return self

    def __exit__(self, *_):
        with self.processes:
            for node in NODES:
                (self.directory / f"node-{node}.log").write_text(self.log(node))

    def connect(self):
        network, names = self.network, self.directory / "hosts"
        names.write_text("127.0.0.1 localhost\n" + "".join(f"{address(it)} host-{it}\n" for it in NODES))
        write_programs(self.directory / "stand-ins", ON_HOSTS)
        write_programs(self.manual.programs, ON_WORKSTATION)
        workstation = network.namespace()
        network.ip(workstation, "link add name lan up type bridge", f"address add {address(100)}/24 dev lan")
        self.prefix = network.inside(workstation, "unshare", "--mount", "sh", "-c",
                                     'mount --bind "$0" /etc/hosts && exec "$@"', names)
        for node in NODES:
            host = self.boot(f"host-{node}")
            network.ip(workstation, f"link add name to{node} up master lan type veth peer name eth0 netns {host}")
            network.ip(host, f"address add {address(node)}/24 dev eth0", "link set eth0 up")

    def boot(self, name):
        """The id of a new host's first process. The host's other processes and its mounts end with that process."""
        (self.directory / name).mkdir()
        parent = self.network.spawn("unshare", "--net", "--mount", "--pid", "--kill-child", "sh", "-ec", BOOT,
                                    self.directory / name, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert parent.stdout.readline(), "no host can be made"
        pid = run("pgrep", "--parent", parent.pid).strip()
        (self.manual.programs / f"ssh.{name}").write_text(pid)
        return pid

    def log(self, node):
        return run(self.manual.programs / "ssh", f"host-{node}", "touch /run/journal; journalctl")

    def run(self, heading, **options):
        """Runs the next example of a section on the workstation."""
        lines = self.manual.left[heading][0].script.splitlines(keepends=True)
        printed = self.manual.run(heading, before=self.variables, prefix=self.prefix, **options)
        self.variables += "".join(it for it in lines if it.startswith(("HOSTS=", "export ")))
        return printed

    def run_sections(self, *headings):
        for heading in headings:
            while self.manual.left[heading]:
                self.run(heading)

    def follow(self, *headings):
        """Runs sections of deploy/README.md, again or for a test of another page."""
        self.manual.left |= {it: examples(PAGE)[it] for it in headings}
        self.run_sections(*headings)

    def ottla(self, *arguments):
        """Runs a command on the workstation, which may fail."""
        return subprocess.run([*self.prefix, self.manual.programs / "ottla", *arguments], cwd=self.manual.directory,
                              capture_output=True, text=True, check=False)

    def set_up_from_archive(self, ottla):
        with tarfile.open(self.manual.directory / "ottla-0-linux-any.tar.gz", "w:gz", compresslevel=0) as archive:
            archive.add(Path(ottla).resolve(), "ottla")
        shutil.copy(ROOT / "deploy/systemd/ottla.service", self.manual.directory)
        self.follow(STEPS[0], ARCHIVE, *STEPS[2:])
