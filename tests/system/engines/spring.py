"""A Spring Kafka listener copies a topic exactly once, in a transaction for each record. Records
that it rejects are retried and then go to the dead-letter topic. KafkaAdmin creates the topics."""

from harness import fail

REJECT_EVERY = 100
OUTPUTS = ("output", "input-dlt")


def run(story):
    story.java("spring", "SpringCopy", story.cluster.bootstrap, REJECT_EVERY)
    story.wait_for_topics("input", *OUTPUTS)
    # A busy machine commits about 20 transactions a second; faster input would pile up.
    story.records_per_second = 10
    story.produce("input")
    story.kill_each_broker(*OUTPUTS)
    story.audit(*OUTPUTS, exactly_once=True, groups=["spring"])
    rejected = set(range(0, story.written, REJECT_EVERY))
    if wrong := rejected ^ set(story.counts("input-dlt")):
        fail(f"records are in the wrong topic: {sorted(wrong)[:20]}")
    attempts = story.counts("output", committed=False)
    if once := [it for it in sorted(rejected) if attempts[it] < 2]:
        fail(f"rejected records lack the aborted copies of two attempts: {once[:20]}")
