"""Finds violations in what the workers of one group recorded.

Delivery is at least once. An unconfirmed acknowledgement may have been stored, and a deposed
leader may deliver finished records, but cannot confirm their acknowledgements. A poison record's
last attempt may reach no worker, so it may be finished at any time after its first.
"""

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from .history import NO_KEY, Delivery, Place, Record

Log = Mapping[Place, Record]


class Violation(NamedTuple):
    kind: str
    evidence: str


def check_group(log: Log, deliveries: list[Delivery], is_ordered: bool) -> Iterator[Violation]:
    for it in deliveries:
        if log.get(it.place) != it.record:
            yield Violation("misread", f"{it}, but the log has {log.get(it.place)}")
        if it.received_at < it.record.job.due_at:
            yield Violation("early", str(it))
    for place in unfinished(log, deliveries):
        yield Violation("lost", f"{place} {log[place]}")
    for it in repeats(deliveries, is_ordered):
        if it.confirmed_at is not None:
            yield Violation("repeated", str(it))
    if is_ordered:
        yield from check_order(log, deliveries)


def earliest_finishes(deliveries: list[Delivery]) -> dict[Place, int]:
    """Returns the time before which each record cannot have been finished."""
    times: dict[Place, int] = {}
    for it in deliveries:
        if it.finishes or it.record.job.is_poison:
            times[it.place] = min(it.decided_at, times.get(it.place, it.decided_at))
    return times


def unfinished(log: Log, deliveries: list[Delivery]) -> list[Place]:
    return sorted(log.keys() - earliest_finishes(deliveries).keys())


def check_order(log: Log, deliveries: list[Delivery]) -> Iterator[Violation]:
    """No record may arrive before the previous one of its key can have been finished."""
    finishes = earliest_finishes(deliveries)
    previous: dict[Place, Place | None] = {}
    last: dict[tuple[int, str], Place] = {}
    for place, (key, _) in sorted(log.items()):
        if key != NO_KEY:
            previous[place] = last.get((place[0], key))
            last[place[0], key] = place
    for it in deliveries:
        if (earlier := previous.get(it.place)) and it.received_at < finishes.get(earlier, math.inf):
            yield Violation("order", f"{it} overtook {earlier}")


def repeats(deliveries: list[Delivery], is_ordered: bool) -> Iterator[Delivery]:
    """Yields deliveries that began after the record was stored as finished.

    A confirmation proves that, and with key order so does the arrival of a later record.
    """
    chains: dict[object, dict[Place, list[Delivery]]] = defaultdict(lambda: defaultdict(list))
    for it in deliveries:
        has_order = is_ordered and it.record.key != NO_KEY
        chains[(it.place[0], it.record.key) if has_order else it.place][it.place].append(it)
    for chain in chains.values():
        overtaken_at = math.inf
        for place in sorted(chain, reverse=True):
            attempts = chain[place]
            confirmations = (it.confirmed_at or math.inf for it in attempts if it.finishes)
            stored_at = min([overtaken_at, *confirmations])
            yield from (it for it in attempts if it.requested_at > stored_at)
            overtaken_at = min(overtaken_at, *(it.received_at for it in attempts))


def check_log(log: Log, acknowledged: list[tuple[Place, Record]]) -> Iterator[Violation]:
    for place, record in acknowledged:
        if log.get(place) != record:
            yield Violation("lost write", f"{place} {record}, but the log has {log.get(place)}")


def check_target(log: Log, copies: list[tuple[Record, int]]) -> Iterator[Violation]:
    """Each copy comes with the time of its append."""
    originals = set(log.values())
    for record in originals - {record for record, _ in copies}:
        yield Violation("lost copy", str(record))
    for record, appended_at in copies:
        if record not in originals:
            yield Violation("altered copy", str(record))
        if appended_at < record.job.due_at:
            yield Violation("early copy", f"{record} at {appended_at}")
