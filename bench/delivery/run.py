"""What idempotence and transactions cost: the throughput of Apache's Java client without them, with
idempotence, and in transactions, in turn, on one cluster of Ottla and one of Apache Kafka.

    bench/run delivery [--ottla target/release/ottla] [--rounds 5] [--seconds 8]"""

import argparse
import statistics
from pathlib import Path

import machine
import peers
from systems import SMALL_BATCH, Kafka, OttlaKafka

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

RECORD_BYTES = 1024
PARTITIONS = 12
# Each waits for its own commits; the others write meanwhile.
PRODUCERS = 8
TRANSACTION_RECORDS = 1_000
# The options of the load, and the settings of Kafka's client.
WAYS: dict[str, tuple[dict[str, int], dict[str, str]]] = {
    "neither": ({}, {"enable.idempotence": "false"}),
    "idempotent": ({}, {}),
    "transactions": ({"transaction_records": TRANSACTION_RECORDS}, {}),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=8)
    options = parser.parse_args()
    data = ROOT / "target" / "compare"
    data.mkdir(parents=True, exist_ok=True)
    tools = {"ottla": str(options.ottla.resolve()), "kafka": peers.kafka(data / "peers" / "kafka")}
    for kind in (OttlaKafka, Kafka):
        machine.fill_page_cache(data)
        with kind(data, 24_200, tools) as system:
            rates = measure(system, options.rounds, options.seconds)
        base = statistics.median(rates["neither"])
        for way, measured in rates.items():
            median = statistics.median(measured)
            print(f"{kind.label}, {way}: {median:.1f} MB/s ({min(measured):.1f} to "
                  f"{max(measured):.1f}), {100 * (1 - median / base):.1f} % less", flush=True)


def measure(system: OttlaKafka | Kafka, rounds: int, seconds: float) -> dict[str, list[float]]:
    """The throughputs of each way in MB/s. Each run has a topic of its own."""
    rates: dict[str, list[float]] = {way: [] for way in WAYS}
    for number in range(-1, rounds):
        # Every other round runs backwards, so that no way always follows the same one.
        for way in list(WAYS)[::-1] if number % 2 else WAYS:
            load, system.client_settings = WAYS[way]
            topic = f"{way}-{number + 1}"
            system.create_topic(topic, PARTITIONS)
            done = system.load("produce", topic, record_bytes=RECORD_BYTES, duration=seconds,
                               warmup=2, batch_bytes=SMALL_BATCH, producers=PRODUCERS, **load)
            system.delete_topic(topic)
            # The first round only warms up.
            if number >= 0:
                rates[way].append(done["acknowledged"]["mb_per_second"])
                print(f"{system.label}, {way}: {rates[way][-1]:.1f} MB/s", flush=True)
    return rates


main()
