#!/usr/bin/env python3
"""Uses the console in a real browser, as a person does; see README.md beside this file.

    tests/console/run.py [--ottla target/release/ottla] [--pictures DIR]"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(HERE.parent))

from harness import fail, running_cluster  # noqa: E402


def install(folder):
    """The browser's driver and the walk, which finds the driver beside itself."""
    folder.mkdir(parents=True, exist_ok=True)
    package = folder / "package.json"
    wanted = (HERE / "package.json").read_text()
    if not package.exists() or package.read_text() != wanted:
        package.write_text(wanted)
        subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=folder,
                       check=True)
    for script in HERE.glob("*.mjs"):
        shutil.copy(script, folder)
    return folder


def walk(cluster, script, options):
    """Runs a walk. It asks on its standard output for nodes to be killed and started."""
    actions = {
        "kill": cluster.kill,
        "restart": lambda node_id: cluster.restart_broker(cluster.node(node_id)),
    }
    process = subprocess.Popen(["node", script, json.dumps(options)], stdin=subprocess.PIPE,
                               stdout=subprocess.PIPE, text=True)
    for line in process.stdout:
        action, node_id = json.loads(line)
        actions[action](node_id)
        print("done", file=process.stdin, flush=True)
    if process.wait() != 0:
        fail("the console is not as it should be")


def administrator(cluster):
    """A user with a password who may change permissions, but is no super user."""
    name, password = "anna", "correct horse"
    file = cluster.data_dir / "password"
    file.write_text(password)
    cluster.run("user", "add", name, "--password-file", str(file))
    cluster.run("acl", "add", "--allow", f"User:{name}", "--operation", "all", "--cluster")
    return {"name": name, "password": password}


def shrink(pictures):
    """Pages have few colours, so a palette makes their pictures much smaller."""
    subprocess.run(["pngquant", "--force", "--ext", ".png", "--strip", "--speed", "1", "64",
                    *pictures.glob("console-*.png")], check=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--base-port", help="first port of the cluster; any free ports by default")
    parser.add_argument("--pictures", type=Path, metavar="DIR",
                        help="write the pictures of the documentation to this directory; needs "
                             "pngquant")
    options = parser.parse_args()
    browser = shutil.which("chromium") or fail("chromium is not installed")
    scripts = install(Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "console")
    pictures = options.pictures and str(options.pictures.resolve())
    shape = ["--nodes", "3"]
    if options.base_port:
        shape += ["--base-port", options.base_port]
    with running_cluster(options.ottla, "ottla-console-", *shape) as cluster:
        walk(cluster, scripts / "walk.mjs", {
            "browser": browser,
            "brokers": {node["id"]: node["client"] for node in cluster.nodes},
            "pictures": pictures,
        })
    with running_cluster(options.ottla, "ottla-console-", "--nodes", "1", "--secure") as cluster:
        walk(cluster, scripts / "closed.mjs", {
            "browser": browser,
            "broker": cluster.bootstrap,
            "administrator": administrator(cluster),
            "pictures": pictures,
        })
    if options.pictures:
        shrink(options.pictures)
    print("console: ok")


if __name__ == "__main__":
    main()
