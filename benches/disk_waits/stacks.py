"""Samples the kernel stacks of the brokers' threads, except those that are idle.

A thread that waits for a lock in user space looks idle, but the lock's holder does not.
"""

import bisect
import contextlib
import os
import re
import time
from collections import Counter
from typing import NamedTuple

from .child import StopCheck
from .client import Sample

IDLE = re.compile("futex|poll|nanosleep|accept|more_packets|sigtimedwait|pipe_read")
RUNNABLE = "(running, or waiting for a core)"
MIN_PAUSE_SECONDS = 0.02
CORE_SHARE = 0.03


class Stack(NamedTuple):
    node: int
    thread: str
    frames: str


Snapshot = tuple[float, Stack]


def read(path: str) -> str:
    file = os.open(path, os.O_RDONLY)
    try:
        return os.read(file, 8192).decode()
    finally:
        os.close(file)


def read_stack(node: int, task: str) -> Stack | None:
    function = read(f"{task}/wchan")
    if IDLE.search(function):
        return None
    frames = (
        "" if function == "0" else " < ".join(re.findall(r" (\w+)\S*\+", read(f"{task}/stack")))
    )
    thread = read(f"{task}/comm").rstrip("\n-0123456789")
    return Stack(node, thread, frames.partition(" < do_syscall")[0] or RUNNABLE)


def sample(pids: dict[int, int], should_stop: StopCheck) -> list[Snapshot]:
    snapshots = []
    while not should_stop():
        cpu_seconds = time.process_time()
        for node, pid in pids.items():
            for thread in os.listdir(f"/proc/{pid}/task"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if stack := read_stack(node, f"/proc/{pid}/task/{thread}"):
                        snapshots.append((time.monotonic(), stack))
        time.sleep(max(MIN_PAUSE_SECONDS, (time.process_time() - cpu_seconds) / CORE_SHARE))
    return snapshots


def seen_during(snapshots: list[Snapshot], requests: list[Sample]) -> list[tuple[Stack, int]]:
    """Counts the stacks that were seen while one of the requests was pending."""
    times, end = [at for at, _ in snapshots], 0
    counts: Counter[Stack] = Counter()
    for request in sorted(requests, key=lambda it: it.sent_at):
        start = max(end, bisect.bisect(times, request.sent_at))
        end = max(end, bisect.bisect(times, request.done_at))
        counts.update(stack for _, stack in snapshots[start:end])
    return counts.most_common()
