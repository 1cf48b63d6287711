"""Flink copies a topic exactly once. The job also fails twice and restores its checkpoint: the
first restore must abort an open transaction, the second must resume and commit one."""

from harness import fail


def fail_job(story, when):
    def restores():
        return story.log("flink").count("restored from a checkpoint")

    before = restores()
    trigger = story.directory / f"fail-{when}"
    trigger.touch()
    story.wait_for(f"a restore after {trigger.name}",
                   lambda: not trigger.exists() and restores() > before)
    story.flows("output")


def run(story):
    story.create("input", "output")
    story.produce("input")
    story.java("flink", "FlinkCopy", story.cluster.bootstrap, story.directory)
    story.flows("output")
    fail_job(story, "in-transaction")
    committed, everything = story.counts("output"), story.counts("output", committed=False)
    if all(everything[it] == count for it, count in committed.items()):
        fail("the job's failure aborted no records")
    fail_job(story, "before-commit")
    story.kill_each_broker("output")
    story.audit("output", exactly_once=True, groups=["flink"])
