"""Spark Structured Streaming copies a topic at least once, which is what its Kafka sink promises.
The driver is also killed once and resumes from its checkpoint."""

from harness import fail


def run(story):
    story.create("input", "output")
    story.produce("input")
    query = ("spark", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "SparkCopy",
             story.cluster.bootstrap, story.directory / "checkpoint")
    story.java(*query)
    story.kill_each_broker("output")
    first = story.counts("output")[0]
    story.kill("spark")
    story.java(*query)
    story.flows("output")
    story.audit("output", exactly_once=False)
    if story.counts("output")[0] != first:
        fail("the query started from the earliest offsets, not from its checkpoint")
