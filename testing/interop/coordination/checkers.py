"""Checks what clients of ZooKeeper's protocol saw. Times are seconds on one monotonic clock."""

import bisect
import itertools
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Literal

INITIAL_VALUE = b"initial"


@dataclass(frozen=True)
class Access:
    """A read after a sync, or a compare-and-set that creates `version` if it succeeds."""

    outcome: Literal["read", "written", "rejected", "unknown"]
    version: int
    value: bytes
    invoked: float
    completed: float


@dataclass(frozen=True)
class Tenure:
    """The time for which a client was entitled to believe that it held the lock."""

    token: int
    start: float
    end: float


@dataclass(frozen=True)
class WatchedRead:
    """A read by a session whose watch was set at `watched_version`."""

    watched_version: int
    version: int
    was_notified: bool


@dataclass
class History:
    accesses: list[Access] = field(default_factory=list)
    tenures: list[Tenure] = field(default_factory=list)
    watched_reads: list[WatchedRead] = field(default_factory=list)
    # Sessions that expired although their client kept trying to reach every server.
    expired: list[int] = field(default_factory=list)
    # The zxids in the responses to each session, in order.
    zxids: dict[int, list[int]] = field(default_factory=dict)


def register_anomalies(accesses: list[Access]) -> Iterator[str]:
    """Versions order all writes, so linearizability needs no search."""
    observations = [it for it in accesses if it.outcome in ("read", "written")]
    writes = {it.value: it for it in accesses if it.outcome in ("written", "unknown")}
    values: dict[int, set[bytes]] = defaultdict(set, {0: {INITIAL_VALUE}})
    for access in observations:
        values[access.version].add(access.value)
        write = writes.get(access.value)
        if access.version and (
            not write or write.version != access.version or write.invoked > access.completed
        ):
            yield f"no write explains {access}"
    yield from (
        f"version {version} has the values {it}" for version, it in values.items() if len(it) > 1
    )

    observations.sort(key=lambda access: access.completed)
    completions = [access.completed for access in observations]
    highest = [0, *itertools.accumulate((access.version for access in observations), max)]
    for access in observations:
        earlier = highest[bisect.bisect_left(completions, access.invoked)]
        if access.version - (access.outcome == "written") < earlier:
            yield f"{access} started after version {earlier} was seen"

    for access in accesses:
        if access.outcome == "rejected":
            winners = [writes[value] for value in values[access.version] if value in writes]
            candidates = winners or [it for it in writes.values() if it.version == access.version]
            if all(write.invoked > access.completed for write in candidates):
                yield f"no competing write explains {access}"


def anomalies(history: History) -> Iterator[str]:
    yield from register_anomalies(history.accesses)
    for earlier, later in itertools.pairwise(sorted(history.tenures, key=lambda it: it.start)):
        if later.token <= earlier.token:
            yield f"the fencing token did not grow from {earlier} to {later}"
        if later.start < earlier.end:
            yield f"two clients held the lock: {earlier} and {later}"
    for read in history.watched_reads:
        if read.was_notified != (read.version > read.watched_version):
            yield f"an event is missing or has no cause: {read}"
    yield from (f"the live session {session:#x} expired" for session in history.expired)
    for session, zxids in history.zxids.items():
        if zxids != sorted(zxids):
            yield f"the zxid fell for session {session:#x}"


def planted_bugs() -> dict[str, History]:
    """Returns histories that each have one anomaly, by a part of its description."""
    write = Access("written", 1, b"a", 1, 2)
    lost = Access("read", 0, INITIAL_VALUE, 3, 4)
    return {
        "started after version": History([write, lost]),
        "has the values": History([write, replace(write, value=b"b")]),
        "no write explains": History([replace(write, outcome="read")]),
        "no competing write": History([replace(write, outcome="rejected")]),
        "did not grow": History(tenures=[Tenure(5, 1, 2), Tenure(5, 3, 4)]),
        "two clients": History(tenures=[Tenure(5, 1, 3), Tenure(6, 2, 4)]),
        "event is missing": History(watched_reads=[WatchedRead(1, 2, False)]),
        "expired": History(expired=[1]),
        "zxid fell": History(zxids={1: [2, 1]}),
    }
