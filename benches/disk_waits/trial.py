"""One row on one cluster: its loads, the periods that count, and its measurements."""

import math
import os
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial

from launcher import until

from . import client, messages, stacks
from .child import Child
from .client import Sample, Sender, Stream
from .clusters import Cluster, RequestTime
from .disks import check
from .ledger import Ledger
from .report import Latency, Measurement, Result

FILL_BYTES = 100_000


@dataclass
class Window:
    began_at: float
    ended_at: float = math.inf
    request_times: list[tuple[str, RequestTime]] = field(default_factory=list)

    @property
    def seconds(self) -> float:
        return self.ended_at - self.began_at


class Trial:
    def __init__(self, cleanup: ExitStack, cluster: Cluster, result: Result) -> None:
        self.cluster, self.result, self.ledger = cluster, result, Ledger(cluster)
        self.samples: dict[str, list[Sample]] = defaultdict(list)
        self.slow_requests: list[Sample] = []
        pids = {node: server.process.pid for node, server in cluster.nodes.items()}
        self.sampler = Child(partial(stacks.sample, pids))
        cleanup.callback(self.sampler.kill)

    def sample_on_idle_cores(self) -> None:
        """Keeps the stack sampler from raising a p99 that is shorter than one of its rounds."""
        self.sampler.schedule(os.SCHED_IDLE)

    @contextmanager
    def load(self, streams: list[Stream], warm_up_seconds: float = 1) -> Iterator[None]:
        """Runs the streams. Their samples are available afterwards."""
        senders = [Sender(it, self.cluster.client_ports) for it in streams]
        child = Child(partial(client.run, senders))
        try:
            time.sleep(warm_up_seconds)
            yield
            results = child.finish()
        finally:
            child.kill()
        for stream, samples in zip(streams, results, strict=True):
            self.samples[stream.name] += samples
            for sample in samples:
                if sample.offset >= 0:
                    batch = messages.batches(stream.value_bytes)[sample.variant]
                    self.ledger.add(stream.topic, stream.partition, sample.offset, batch)

    @contextmanager
    def window(self) -> Iterator[Window]:
        """Marks a period whose requests count. The brokers' metrics are read outside of it."""
        for node in self.cluster.ids:
            self.cluster.take_request_times(node)
        window = Window(time.monotonic())
        yield window
        window.ended_at = time.monotonic()
        for node in self.cluster.ids:
            window.request_times += self.cluster.take_request_times(node).items()

    def observe(self, seconds: float) -> Window:
        with self.window() as window:
            time.sleep(seconds)
        return window

    def fill(self, topic: str, megabytes: int) -> None:
        """Writes about that much to a topic, evenly, and syncs it."""
        leaders = self.cluster.partitions_by_leader(topic)
        rounds = megabytes * 1_000_000 // FILL_BYTES // sum(map(len, leaders.values()))
        for node, partitions in leaders.items():
            with self.cluster.connect(node) as connection:
                for index in range(rounds):
                    batch = messages.batches(FILL_BYTES)[index % messages.BATCH_VARIANTS]
                    produce = partial(connection.produce, topic, partitions, batch)
                    for partition, offset in until(f"{topic} is written", produce, 10).items():
                        self.ledger.add(topic, partition, offset, batch)
        self.cluster.sync_disks()

    def note(self, evidence: str) -> None:
        self.result.notes.append(evidence)

    def sent_in(self, stream: str, windows: list[Window]) -> list[Sample]:
        return [
            sample
            for window in windows
            for sample in self.samples[stream]
            if window.began_at <= sample.sent_at < window.ended_at
        ]

    def latency(self, stream: str, windows: list[Window]) -> Latency:
        """Summarizes a stream, whose name must start with that of its API."""
        samples, broker = self.sent_in(stream, windows), RequestTime()
        check(bool(samples), f"no request of the stream '{stream}' was sent")
        for window in windows:
            for api, request_time in window.request_times:
                if api == stream.split(maxsplit=1)[0]:
                    broker.add(request_time)
        ms = sorted(sample.ms for sample in samples)
        return Latency(
            count=len(ms),
            mean_ms=statistics.fmean(ms),
            p99_ms=ms[math.ceil(len(ms) * 0.99) - 1],
            max_ms=ms[-1],
            client_lateness_ms=max(sample.lateness_seconds for sample in samples) * 1000,
            broker_mean_ms=broker.total_ms / broker.count if broker.count else None,
            broker_max_ms=broker.max_ms,
        )

    def record(self, measurement: Measurement, slow_requests: list[Sample]) -> None:
        self.result.measurements.append(measurement)
        if not measurement.is_met:
            self.slow_requests += slow_requests

    def record_longest(
        self, stream: str, windows: list[Window], goal_ms: float, case: str = ""
    ) -> None:
        latency, name = self.latency(stream, windows), f"{stream}{case}: longest"
        slow = [it for it in self.sent_in(stream, windows) if it.ms > goal_ms]
        self.record(Measurement(name, latency.max_ms, "ms", goal_ms, latency), slow)
        if slow:
            sent = [it.sent_at - windows[0].began_at for it in slow]
            period = f"{min(sent):.1f} to {max(sent):.1f} s of {windows[0].seconds:.1f}"
            self.note(f"{stream}{case}: {len(slow):,} slow requests were sent from {period}.")

    def record_ratio(
        self, stream: str, busy: list[Window], rest: list[Window], goal: float
    ) -> None:
        latency, baseline = self.latency(stream, busy), self.latency(stream, rest)
        slow = [it for it in self.sent_in(stream, busy) if it.ms > goal * baseline.p99_ms]
        ratio = latency.p99_ms / baseline.p99_ms
        periods = [self.latency(stream, [it]).p99_ms for it in rest]
        measurement = Measurement(f"{stream}: p99", ratio, "times", goal, latency, baseline)
        measurement.is_within_noise = min(periods) < latency.p99_ms / goal < max(periods)
        self.record(measurement, slow)
        noise = ", ".join(f"{ms:.2f}" for ms in periods)
        self.note(f"{stream}: the periods of the baseline had a p99 of {noise} ms.")

    def finish(self) -> None:
        self.result.stacks = stacks.seen_during(self.sampler.finish(), self.slow_requests)
        self.cluster.check_alive()
        self.note(f"All {self.ledger.verify():,} acknowledged records were read back.")
