"""Checks what the workers of a share group saw. Times are those of `time.monotonic`."""

import itertools
import json
from collections import defaultdict
from dataclasses import dataclass
from math import inf

from harness import fail


@dataclass(slots=True)
class Delivery:
    process: int
    partition: int
    # "accept", "release" or "reject".
    answer: str
    broker: int
    # A time before the fetch was sent, and when the poll returned.
    began: float
    received: float
    # When the acknowledgement was handed to the client, and when the client reported its success.
    answered: float = inf
    confirmed: float = inf


class History:
    def __init__(self, lock_seconds):
        self.lock_seconds = lock_seconds
        self.deliveries = defaultdict(list)
        # When each process of workers was killed.
        self.killed = {}
        # For each broker, the intervals in which it may have lost a leadership.
        self.deposed = defaultdict(list)
        self.held = {}

    def add(self, process, line):
        """Takes a line of worker/main.go."""
        event, worker, time, *details = json.loads(line)
        if event == "received":
            self.held[process, worker] = held = []
            for job, *fields in details[0]:
                held.append(Delivery(process, *fields, time))
                self.deliveries[job].append(held[-1])
        for it in self.held[process, worker]:
            if event == "answered":
                it.answered = time
            elif event == "confirmed" and it.partition in details[0]:
                it.confirmed = time

    def may_follow(self, first, second):
        """Whether the lock of the first delivery may have ended before the second."""
        return (first.answer == "release" and first.answered < second.received
                or first.began + self.lock_seconds < second.received
                or self.killed.get(first.process, inf) < second.received
                or first.broker != second.broker
                or any(first.began < end and start < second.received for start, end in self.deposed[first.broker]))

    def violations(self, jobs, dead_letters):
        for job in (self.deliveries.keys() | dead_letters) - set(jobs):
            yield "unknown", job
        for job in jobs:
            deliveries = self.deliveries.get(job, [])
            accepts = [it for it in deliveries if it.answer == "accept" and it.answered < inf]
            if not accepts and job not in dead_letters:
                yield "lost", job
            if job in dead_letters and any(it.confirmed < inf for it in accepts):
                yield "a dead letter although accepted", job
            finished = min((it.confirmed for it in deliveries if it.answer != "release"), default=inf)
            if any(it.began > finished for it in deliveries):
                yield "delivered after its acknowledgement", job
            # Responses may arrive in another order than the broker made them.
            if not all(self.may_follow(a, b) or self.may_follow(b, a) for a, b in itertools.combinations(deliveries, 2)):
                yield "held twice", job

    def audit(self, jobs, dead_letters):
        found = defaultdict(list)
        for violation, job in self.violations(jobs, dead_letters):
            found[violation].append(job)
        if found:
            fail("\n".join([*(f"{violation}: {len(it)} jobs, such as {it[0]} with {self.deliveries.get(it[0])}"
                              for violation, it in found.items()),
                            f"killed: {self.killed}", f"deposed: {dict(self.deposed)}"]))
