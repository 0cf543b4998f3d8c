"""The parts that use share consumers, on one partition with values of 100 bytes."""

import itertools
import statistics
import sys
import time
from argparse import Namespace
from collections import defaultdict
from contextlib import ExitStack

from mirror.brokers import Cluster

from .rig import ORDERED, JavaLoad, kafka, milena, new_group, pull

LONG_BACKOFF = "milena.share.retry.backoff.ms=600000"
PATTERNS = ["sequential", "random"]
MIB = 1 << 20


def binaries(options: Namespace) -> dict[str, str]:
    return {"Milena": options.binary} | ({"previous": options.previous} if options.previous else {})


def measure_restarts(options: Namespace, load: JavaLoad) -> None:
    records = 9000
    modes = ["explicit", "implicit"]
    for (name, binary), mode in itertools.product(binaries(options).items(), modes):
        with milena(binary) as cluster:
            load.fill(cluster, "jobs", records=records)
            group, left = new_group(cluster, LONG_BACKOFF), records
            for _ in range(3):
                left -= int(load.call(mode, cluster, "jobs", group=group, records=1000)[0])
            left -= int(load.call("drain", cluster, "jobs", group=group, records=left)[0])
            print(f"restarts, {name}, {mode} acknowledgements: {left:,} of {records:,} wait")


def measure_members(options: Namespace, load: JavaLoad) -> None:
    with milena(options.binary) as cluster:
        records = 3200 * (options.seconds + 30)
        load.fill(cluster, "jobs", records=records, keys=1000, pattern="random")

        def java(members: int, group: str) -> float:
            work = {"members": members, "seconds": options.seconds, "ms": 10}
            return load.call("work", cluster, "jobs", group=group, **work)[0]

        def franz_go(members: int, group: str) -> float:
            work = {"workers": members, "duration": f"{options.seconds}s", "work": "10ms"}
            url = f"kafka://{cluster.address()}"
            count, seconds, _, _ = pull(url=url, group=group, records=records, **work)
            return count / seconds

        for name, rate in [("franz-go", franz_go), ("Java", java)]:
            # The first run warms the clients up.
            runs = [rate(members, new_group(cluster, ORDERED)) for members in (32, 1, 32)]
            _, one, many = runs
            print(
                f"members, {name}, 1,000 keys, 10 ms of work: one {one:.1f} records/s, "
                f"32 {many:,.0f}, {many / one:.1f} times"
            )


def measure_cost(options: Namespace, load: JavaLoad) -> None:
    records: int = options.records

    def drain(cluster: Cluster, topic: str, *settings: str) -> tuple[float, float]:
        group, node = new_group(cluster, *settings), cluster.nodes[1]
        before = node.cpu_seconds()
        count, seconds = load.call("drain", cluster, topic, group=group, records=records)
        if count != records:
            sys.exit(f"failed: {count:,.0f} of {records:,} records arrived; see {node.log}")
        return (node.cpu_seconds() - before) / records * 1e6, records / seconds

    with ExitStack() as stack:
        clusters: dict[str, Cluster] = {
            name: stack.enter_context(milena(binary)) for name, binary in binaries(options).items()
        }
        if options.warm_up:
            clusters["Kafka"] = stack.enter_context(kafka(options.binary))
        for cluster, pattern in itertools.product(clusters.values(), PATTERNS):
            load.fill(cluster, pattern, records=records, keys=100_000, pattern=pattern)
        warm_at = time.monotonic() + options.warm_up
        while time.monotonic() < warm_at:
            drain(clusters["Kafka"], "random")
        rows: dict[str, list[tuple[float, float]]] = defaultdict(list)
        for _ in range(options.rounds):
            for name, cluster in clusters.items():
                rows[f"{name}, unordered"].append(drain(cluster, "random"))
            for it in PATTERNS:
                rows[f"Milena, 100,000 {it} keys"].append(drain(clusters["Milena"], it, ORDERED))
    base = statistics.median(cpu for cpu, _ in rows["Milena, unordered"])
    for name, rounds in rows.items():
        cpus, rates = zip(*rounds, strict=True)
        cpu = statistics.median(cpus)
        print(
            f"cost, {name}: {cpu:.3f} µs of CPU per record ({min(cpus):.3f} to {max(cpus):.3f}), "
            f"{cpu / base:.2f} times; {statistics.median(rates):,.0f} records/s"
        )


def measure_schedule(options: Namespace, load: JavaLoad) -> None:
    """Records become due at a steady rate, and the first seconds of that are observed."""
    for records, pattern in itertools.product(map(int, options.scheduled.split(",")), PATTERNS):
        with milena(options.binary) as cluster:
            node, group = cluster.nodes[1], new_group(cluster)
            due = int((time.time() + 5 + records / options.fill_rate) * 1000)
            times = {"due": due, "rate": options.due_rate}
            load.fill(cluster, "jobs", records=records, pattern=pattern, **times)
            before, observed = node.anonymous_bytes(), options.seconds * options.due_rate
            observed = min(records, observed)
            (scan,) = load.call("await", cluster, "jobs", group=group, records=observed, **times)
            waiting, cpu = node.anonymous_bytes(), node.cpu_seconds()
            count, least, median, p99, most = load.result()
            cpu = (node.cpu_seconds() - cpu) / count * 1e6
            print(
                f"schedule, {records:,} {pattern} times: {(waiting - before) / MIB:.1f} MiB, "
                f"{(node.anonymous_bytes() - before) / MIB:.1f} after delivering; "
                + (f"scanned in {scan:.1f} s; " if scan >= 0 else "NOT SCANNED to the end; ")
                + f"{count:,.0f} of the first {observed:,} arrived, for {cpu:.0f} µs of CPU each; "
                f"ms late: least {least:.0f}, p50 {median:.0f}, p99 {p99:.0f}, most {most:.0f}"
            )
            if least < 0:
                sys.exit("failed: a record is early")


def measure_idle(options: Namespace, load: JavaLoad) -> None:
    """A member polls throughout, so an empty topic is the baseline."""
    in_an_hour = int(time.time() + 3600) * 1000
    rows: dict[str, dict[str, object]] = {
        "an empty topic": {"records": 0},
        "200,000 records behind ten failed ones": {"records": 200_000, "keys": 10},
        "200,000 scheduled records": {"records": 200_000, "due": in_an_hour, "rate": 1000},
    }
    for name, contents in rows.items():
        with milena(options.binary) as cluster:
            load.fill(cluster, "jobs", **contents)
            node, group = cluster.nodes[1], new_group(cluster, ORDERED, LONG_BACKOFF)
            load.call("idle", cluster, "jobs", group=group, seconds=options.seconds + 1)
            before = node.cpu_seconds()
            time.sleep(options.seconds)
            share = (node.cpu_seconds() - before) / options.seconds
            print(f"idle, {name}: {share:.3%} of a core; {load.result()[0]:.0f} deliveries")
