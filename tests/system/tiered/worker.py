"""Transaction n writes to every partition of `out` and to `table`, and commits the offset n. Prints the
time of each commit. A process, because librdkafka's calls may not return once the cluster is gone.

    worker.py BOOTSTRAP NAME PARTITIONS"""

import itertools
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

bootstrap, name, partitions = sys.argv[1:]
settings = {"bootstrap.servers": bootstrap, "log_level": 0}
producer, plain = Producer(settings | {"transactional.id": name}), Producer(settings | {"enable.idempotence": True})
consumer = Consumer(settings | {"group.id": name})
producer.init_transactions()
for number in itertools.count(1):
    plain.produce("in", f"{name} {number}")
    plain.flush()
    for commits in [False] * (number % 5 == 0) + [True]:
        value = f"{name} {number if commits else -1}"
        producer.begin_transaction()
        producer.produce("table", value, name)
        for partition in range(int(partitions)):
            producer.produce("out", value, partition=partition)
        producer.flush()
        producer.send_offsets_to_transaction([TopicPartition("in", 0, number)], consumer.consumer_group_metadata())
        (producer.commit_transaction if commits else producer.abort_transaction)()
    print(time.time(), flush=True)
