"""Rows B, D, E and F: producers at full speed on one node."""

import os
import statistics

from .setup import Cluster, Setup, progress, setting
from .table import CPU, CPU_PER_GIB
from .usage import cpu_seconds

LOADS = {
    "B-12": "java",
    "B-lz4": "java-lz4",
    "B-1000": "java-1000",
    "E-1": "single",
    "E-16": "single-16",
    "F": "small",
}
METRICS = {
    "CPU µs each": CPU,
    "machine CPU µs each": f"machine {CPU}",
    "CPU s/GiB": CPU_PER_GIB,
    "machine CPU s/GiB": f"machine {CPU_PER_GIB}",
    "MB/s": "MB/s",
    "1/s": "records/s",
    "p99 ms": "p99 ms",
}


def measure_requests(setup: Setup, row: str) -> None:
    load = LOADS[row]
    if setup.clusters:
        runs = [min_warm_up_runs(cluster) for cluster in setup.clusters]
        limit = sum(2 * count + 12 for count in runs) + 6
        medians = setup.compare(
            load,
            f"--rounds {setting('ROUNDS', 3)} --seconds 2 --time-limit {limit} "
            f"--min-warm-up {','.join(map(str, runs))} --java-producer",
            setup.data / "java-producer",
        )
        for cluster in setup.clusters:
            cluster.is_cold = False
            values = medians[cluster.name]
            known = {ours: values[name] for name, ours in METRICS.items() if name in values}
            setup.table.add(row, cluster.name, known)
    if setup.has_floor:
        os.sync()
        lines = setup.run(setup.data / "floor", setup.data, 2.4, load).splitlines()
        fields = (line.split(",") for line in lines)
        setup.table.add(row, "floor", {METRICS[name]: float(value) for _, name, value in fields})
    for cluster in setup.clusters:
        if not any(setup.table.value(row, cpu, cluster.name) for cpu in (CPU, CPU_PER_GIB)):
            raise RuntimeError(f"{load} failed on {cluster.name}")


def min_warm_up_runs(cluster: Cluster) -> int:
    if not cluster.has_jit:
        return 2
    return setting("JVM_WARM_UP", 100) // 4 if cluster.is_cold else 5


def measure_large_batches(setup: Setup, row: str) -> None:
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
