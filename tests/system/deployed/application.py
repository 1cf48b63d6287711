"""A Kafka application: writes numbers and reads them in a group until its input ends. Then it checks that
the group has read every acknowledged one, and prints their count.

    application.py BOOTSTRAP CERTIFICATES
"""

import select
import sys
import time

from confluent_kafka import Consumer, Producer

bootstrap, certificates = sys.argv[1:]
config = {"bootstrap.servers": bootstrap, "client.id": "shop", "security.protocol": "SSL", "log_level": 0,
          "ssl.ca.location": f"{certificates}/ca.crt", "ssl.certificate.location": f"{certificates}/client.crt",
          "ssl.key.location": f"{certificates}/client.key"}
producer = Producer(config | {"enable.idempotence": True})
consumer = Consumer(config | {"group.id": "billing", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500})
consumer.subscribe(["orders"])
sent, failures, read = 0, [], {}


def poll():
    producer.poll(0)
    for record in consumer.consume(1000, 0.02):
        if not record.error():
            place = (record.partition(), record.offset())
            if not read:
                print("reading", flush=True)
            assert read.setdefault(int(record.value()), place) == place, f"{record.value()} is stored twice"


while not select.select([sys.stdin], [], [], 0)[0]:
    producer.produce("orders", str(sent), key=str(sent), on_delivery=lambda error, _: error and failures.append(error))
    sent += 1
    poll()
assert producer.flush(120) == 0 and not failures, failures
deadline = time.monotonic() + 120
while len(read) < sent and time.monotonic() < deadline:
    poll()
consumer.close()
assert sorted(read) == list(range(sent)), f"{sent - len(read)} records are missing"
print(sent)
