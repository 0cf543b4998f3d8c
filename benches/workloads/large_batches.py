"""Row D: producers at full speed on one node."""

import os
import statistics

from .setup import Cluster, Setup, progress, setting
from .table import CPU_PER_GIB
from .usage import cpu_seconds


def measure(setup: Setup, row: str) -> None:
    rounds: dict[str, list[dict[str, float]]] = {cluster.name: [] for cluster in setup.clusters}
    for cluster in setup.clusters:
        if cluster.has_jit:
            send_large_batches(setup, cluster, "large-warm-up")
    for index in range(setting("ROUNDS", 3)):
        for cluster in setup.clusters:
            rounds[cluster.name].append(send_large_batches(setup, cluster, f"large-{index}"))
    for name, runs in rounds.items():
        medians = {metric: statistics.median(run[metric] for run in runs) for metric in runs[0]}
        setup.table.add(row, name, medians)


def send_large_batches(setup: Setup, cluster: Cluster, topic: str) -> dict[str, float]:
    """Four producers write for long enough to fill a write buffer."""
    setup.create_topic(cluster, topic, 4)
    os.sync()
    before = cpu_seconds(cluster.pids)
    report = setup.call(
        cluster, f"bench produce --topic {topic} --producers 4 --prepared 8000 --seconds 5"
    )
    cpu = cpu_seconds(cluster.pids) - before
    setup.delete_topic(cluster, topic)
    if report["failed"]:
        raise RuntimeError(f"{report['failed']} requests failed on {cluster.name}")
    values = {f"{name} ms": report["latency_us"][name] / 1e3 for name in ("p99", "p99.9")}
    values["MB/s"] = report["bytes_per_second"] / 1e6
    values[CPU_PER_GIB] = cpu / report["bytes"] * 2**30
    progress(f"{topic} on {cluster.name}: p99 {values['p99 ms']} ms, {values['MB/s']:.0f} MB/s")
    return values
