"""Row A: Kafka's own producer and consumer, with random keys, on 1,000 replicated partitions.

CPU time and latency cover a window after the warm-up. Device bytes are counted from a sync before
the window to a sync after it, so that no system leaves its writes to a later time.
"""

import json
import os
import random
import re
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from .setup import Cluster, Setup, progress, setting
from .table import CPU, DEVICE_BYTES, PRODUCE_P99
from .usage import cpu_seconds, device_bytes, machine_cpu_seconds

TOPIC = "keyed"
PARTITIONS = 1000
JSON_BYTES = 460
# With the optimizing compiler and G1, the two clients alone would saturate two cores.
JAVA = ("java", "-Xms256m", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
SYNC_LEAD_SECONDS = 3
# A cluster that lags or catches up has another load. Each attempt warms it up further.
RATE_TOLERANCE = 0.03
ATTEMPTS = 3
REQUEST_RECORDS = "(records per request)"
# For a floor that is measured without Milena.
DEFAULT_REQUESTS = 500


class Sample(NamedTuple):
    at: float
    records: int
    brokers_cpu: float
    machine_cpu: float
    """Without the two clients."""


class Clients:
    """A producer and a consumer. Each progress line of the producer adds a sample."""

    def __init__(self, setup: Setup, cluster: Cluster, rate: int, warm_up: int, span: int) -> None:
        self.cluster = cluster
        self.samples: list[Sample] = []
        self.summary = ""
        self.consumed = 0
        java = (*JAVA, "-cp", f"{setup.jars}/*")
        target = ("--bootstrap-server", cluster.address, "--topic", TOPIC)
        self.consumer = setup.start(
            *(*java, "org.apache.kafka.tools.ConsumerPerformance", *target, "--from-latest"),
            *("--num-records", 2**31 - 1, "--timeout", 600_000, "--group", f"keyed-{rate}"),
            *("--show-detailed-stats", "--hide-header", "--reporting-interval", 250),
        )
        self.producer = setup.start(
            *(*java, "org.apache.kafka.tools.ProducerPerformance", *target),
            *("--payload-file", write_payloads(setup.data), "--throughput", rate),
            *("--num-records", rate * (warm_up + span), "--warmup-records", rate * warm_up),
            *("--record-key-range", 1_000_000, "--key-distribution", "random"),
            *("--command-property", "acks=all", "--reporting-interval", 250, "--print-metrics"),
        )
        self.producer_reader = threading.Thread(target=self.read_producer, daemon=True)
        self.producer_reader.start()
        threading.Thread(target=self.read_consumer, daemon=True).start()

    def read_producer(self) -> None:
        records = 0
        for line in self.producer.stdout or ():
            if match := re.match(r"(\d+) records sent, .* max latency\.$", line):
                records += int(match[1])
                # The producer may have exited since it printed the line.
                with suppress(OSError):
                    clients = cpu_seconds([self.producer.pid, self.consumer.pid])
                    brokers, machine = cpu_seconds(self.cluster.pids), machine_cpu_seconds()
                    sample = Sample(time.monotonic(), records, brokers, machine - clients)
                    self.samples.append(sample)
            else:
                self.summary += line

    def read_consumer(self) -> None:
        for line in self.consumer.stdout or ():
            with suppress(IndexError, ValueError):
                self.consumed = int(line.split(",")[4])

    def await_first_sample(self) -> Sample:
        deadline = time.monotonic() + 60
        while not self.samples:
            if self.producer.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the producer has written nothing: {self.summary}")
            time.sleep(0.05)
        return self.samples[0]

    def reported(self) -> dict[str, float]:
        """Returns what the producer prints last; nothing if it could not keep its rate."""
        p99 = re.search(r"steady state records sent.* (\d+) ms 99th", self.summary)
        metrics = dict(re.findall(r"producer-metrics:([\w-]+):\S+\s*: ([\d.]+)", self.summary))
        if not p99:
            return {}
        request_records = float(metrics["records-per-request-avg"])
        return {PRODUCE_P99: float(p99[1]), REQUEST_RECORDS: request_records}


def measure(setup: Setup, row: str) -> None:
    rate = setting("RATE", 2000)
    for cluster in setup.clusters:
        for _ in range(ATTEMPTS):
            values = measure_cluster(setup, cluster, rate)
            setup.table.add(row, cluster.name, values)
            if abs(values["records/s"] / rate - 1) <= RATE_TOLERANCE:
                break
            progress(f"{cluster.name} has taken {values['records/s']:.0f} records/s")
        else:
            raise RuntimeError(f"{cluster.name} does not keep the rate; lower it with RATE")
    if setup.has_floor:
        records = setup.table.value(row, REQUEST_RECORDS, "milena")
        requests = rate / records if records else DEFAULT_REQUESTS
        os.sync()
        output = setup.run(setup.data / "replicated_floor", setup.data, 10, rate, requests)
        setup.table.add(row, "floor", {CPU: float(output)})


def measure_cluster(setup: Setup, cluster: Cluster, rate: int) -> dict[str, float]:
    span, warm_up = setting("WINDOW_SECONDS", 30), 8
    if cluster.has_jit:
        warm_up = setting("JVM_WARM_UP", 100)
    setup.create_topic(cluster, TOPIC, PARTITIONS)
    records_before, bytes_before = log_totals(setup, cluster)
    os.sync()
    progress(f"{rate} records/s on {cluster.name}: warming up for {warm_up} s")
    clients = Clients(setup, cluster, rate, warm_up, span)
    begins_at = clients.await_first_sample().at + warm_up - 0.5
    sleep_until(begins_at - SYNC_LEAD_SECONDS)
    os.sync()
    synced, (_, written_before) = clients.samples[-1], device_bytes(setup.data)
    sleep_until(begins_at)
    progress(f"measuring for {span} s; brokers: {' '.join(map(str, cluster.pids))}")
    first, consumed_before = clients.samples[-1], clients.consumed
    clients.producer_reader.join(span + 3)
    last, consumed = clients.samples[-1], clients.consumed - consumed_before
    setup.stop_programs()
    _, written_unsynced = device_bytes(setup.data)
    os.sync()
    _, written = device_bytes(setup.data)

    records_after, bytes_after = log_totals(setup, cluster)
    stored = records_after - records_before
    replica_bytes = (bytes_after - bytes_before) * len(cluster.pids) * (1 - synced.records / stored)
    records = last.records - first.records
    return {
        CPU: (last.brokers_cpu - first.brokers_cpu) * 1e6 / records,
        f"machine {CPU}": (last.machine_cpu - first.machine_cpu) * 1e6 / records,
        "records/s": records / (last.at - first.at),
        DEVICE_BYTES: (written - written_before) / replica_bytes,
        "(the same before the last sync)": (written_unsynced - written_before) / replica_bytes,
        **clients.reported(),
        "(consumed ÷ produced)": consumed / records,
    }


def log_totals(setup: Setup, cluster: Cluster) -> tuple[int, int]:
    """Returns the records and the bytes on the leaders."""
    partitions = setup.partitions(cluster, TOPIC)
    return sum(one["end_offset"] for one in partitions), sum(one["bytes"] for one in partitions)


def write_payloads(directory: Path) -> Path:
    path, generator = directory / "records.json", random.Random(0)
    empty = len(json.dumps({"id": ""}))
    events = (
        {"id": generator.randbytes(JSON_BYTES).hex()[: JSON_BYTES - empty]} for _ in range(99)
    )
    path.write_text("".join(f"{json.dumps(event)}\n" for event in events))
    return path


def sleep_until(deadline: float) -> None:
    time.sleep(max(0, deadline - time.monotonic()))
