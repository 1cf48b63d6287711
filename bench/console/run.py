"""The response times of the console's pages and of the metrics, on three nodes with many topics.

    bench/run console [--ottla target/release/ottla] [--topics 5000]"""

import argparse
import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from urllib.request import Request, urlopen

from systems import Ottla, wait_until

ROOT = Path(__file__).resolve().parents[2]
PORT = 24_450
PARTITIONS_PER_TOPIC = 10
PAGES = ["/", "/topics", "/topics/t0", "/topics/t0/messages", "/groups", "/clients", "/brokers", "/leaders",
         "/quorum", "/history", "/metrics", "/metrics/kafka"]
RUNS = 5
# Longer than the console caches the answers of brokers.
PAUSE_SECONDS = 3.5


def create_topic(system: Ottla, number: int) -> None:
    fields = {"name": f"t{number}", "partitions": PARTITIONS_PER_TOPIC, "replication_factor": 1}
    port, _ = system.ports[number % len(system.ports)]
    request = Request(f"http://127.0.0.1:{port}/api/v1/topics", json.dumps(fields).encode(),
                      {"content-type": "application/json"})
    urlopen(request, timeout=60).close()


def response_ms(path: str) -> float:
    began = time.monotonic()
    with urlopen(f"http://127.0.0.1:{PORT}{path}", timeout=60) as response:
        response.read()
    return (time.monotonic() - began) * 1_000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--topics", type=int, default=5_000)
    options = parser.parse_args()
    with Ottla(ROOT / "target" / "compare", PORT, {"ottla": str(options.ottla.resolve())}) as system:
        with ThreadPoolExecutor(24) as pool:
            list(pool.map(partial(create_topic, system), range(options.topics)))
        wait_until("the cluster is healthy", system.is_ready, step=1)
        system.bench("produce", "t0", "--records", 1_000, "--warmup", "0ms")
        runs = []
        for _ in range(RUNS):
            time.sleep(PAUSE_SECONDS)
            runs.append({path: response_ms(path) for path in PAGES})
    print("| page | median | slowest |\n|---|---|---|")
    for path in PAGES:
        times = [run[path] for run in runs]
        print(f"| `{path}` | {statistics.median(times):,.0f} ms | {max(times):,.0f} ms |")


main()
