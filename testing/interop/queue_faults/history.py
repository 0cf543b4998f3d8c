"""What producers send and workers record. Times are wall-clock microseconds.

A worker appends a line for each delivery before it sends the acknowledgement, so a kill hides no
acknowledgement. A second line follows if the broker confirms it:

    delivered PARTITION OFFSET KEY VALUE ACTION REQUESTED_AT RECEIVED_AT DECIDED_AT
    confirmed PARTITION OFFSET CONFIRMED_AT
"""

import time
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Self

TOPIC, TARGET = "jobs", "due-jobs"
# The name of the null key in histories.
NO_KEY = "null"
# The largest limit, so that faults do not use up the attempts of an ordinary record.
DELIVERY_LIMIT = 25

Place = tuple[int, int]
"""A partition and an offset."""


def now() -> int:
    return time.time_ns() // 1000


class Job(NamedTuple):
    """A record's value. Workers release it `releases` times, and then apply `outcome`."""

    serial: int
    due_at: int
    releases: int
    outcome: str

    @classmethod
    def parse(cls, value: str) -> Self:
        serial, due_at, releases, outcome = value.split(":")
        return cls(int(serial), int(due_at), int(releases), outcome)

    def __str__(self) -> str:
        return ":".join(map(str, self))

    def action(self, delivery_count: int) -> str:
        return "release" if delivery_count <= self.releases else self.outcome

    @property
    def is_poison(self) -> bool:
        return self.releases >= DELIVERY_LIMIT


class Record(NamedTuple):
    key: str
    job: Job


@dataclass
class Delivery:
    """The broker acquired the record between `requested_at` and `received_at`."""

    worker: str
    place: Place
    record: Record
    action: str
    requested_at: int
    received_at: int
    decided_at: int
    confirmed_at: int | None = None

    @property
    def finishes(self) -> bool:
        return self.action in ("accept", "reject")


def read_deliveries(file: Path) -> list[Delivery]:
    deliveries: list[Delivery] = []
    latest: dict[Place, Delivery] = {}
    worker = file.name.split(".")[1]
    # The last line is empty or incomplete.
    for line in file.read_text().split("\n")[:-1]:
        event, partition, offset, *fields = line.split(" ")
        place = int(partition), int(offset)
        if event == "confirmed":
            latest[place].confirmed_at = int(fields[0])
            continue
        key, value, action, *times = fields
        record = Record(key, Job.parse(value))
        latest[place] = Delivery(worker, place, record, action, *map(int, times))
        deliveries.append(latest[place])
    return deliveries
