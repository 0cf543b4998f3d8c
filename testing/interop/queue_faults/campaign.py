"""Kills and freezes nodes under an ordered and an unordered share group, and checks the histories.

Each group has Java, librdkafka and HTTP workers, which are killed and frozen too. A cluster with
an even seed tiers its topic.
"""

import argparse
import random
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from mirror.brokers import Cluster, Kafka, Milena, java_command, scratch_directory

from launcher import Process, check, until

from . import topics
from .checker import Log, Violation, check_group, check_log, check_target, repeats, unfinished
from .history import DELIVERY_LIMIT, TARGET, TOPIC, Delivery, now, read_deliveries

ORDERED, UNORDERED = GROUPS = "ordered", "unordered"
SETTINGS = {
    "group.share.max.delivery.count.limit": DELIVERY_LIMIT,
    "group.share.min.record.lock.duration.ms": 2000,
    "group.share.record.lock.duration.ms": 2000,
    "group.share.min.heartbeat.interval.ms": 500,
    "group.share.heartbeat.interval.ms": 500,
    "group.share.min.session.timeout.ms": 6000,
    "group.share.session.timeout.ms": 6000,
    "share.coordinator.state.topic.num.partitions": 3,
    "share.coordinator.snapshot.update.records.per.snapshot": 50,
}
MILENA_SETTINGS = {
    "min.insync.replicas": 2,
    "share.coordinator.state.topic.min.isr": 2,
    # Every node leads again soon, so that the next fault hits a leader.
    "leader.imbalance.check.interval.seconds": 1,
    "log.retention.check.interval.ms": 1000,
    "milena.tier.upload.interval.ms": 2000,
}
# The longer one outlasts both a lock and the detection of an unresponsive node.
FREEZE_SECONDS = [0.5, 3]
STALL_SECONDS = 45


class Workload(ExitStack):
    """The producers and workers of one cluster. Leaving the context ends them."""

    def __init__(self, cluster: Cluster, rate: int, seed: int) -> None:
        super().__init__()
        self.cluster, self.stop = cluster, threading.Event()
        self.workers: dict[str, Process] = {}
        self.resumed_at: list[int] = []
        pool = self.enter_context(ThreadPoolExecutor(1))
        self.callback(self.stop.set)
        self.producing = pool.submit(topics.produce, cluster.address(), rate, seed, self.stop)
        self.add_worker("java", cluster.address())
        self.add_worker("librdkafka", cluster.address())

    def add_worker(self, kind: str, addresses: str) -> None:
        command = [sys.executable, "-m", "queue_faults.workers", kind]
        if kind == "java":
            command = java_command("CLASS_PATH_4_4", "QueueWorker")
        directory = self.cluster.directory
        command += [addresses, str(directory), *GROUPS]
        self.workers[kind] = Process(command, directory / f"{kind}.log")
        self.callback(self.workers[kind].kill)

    def require_running(self) -> None:
        for it in [*self.workers.values(), *self.cluster.nodes.values()]:
            if it.process.poll() is not None:
                sys.exit(f"failed: a process has exited; see {it.log}")

    def deliveries(self, group: str) -> list[Delivery]:
        self.require_running()
        files = self.cluster.directory.glob(f"{group}.*.history")
        return [delivery for file in files for delivery in read_deliveries(file)]

    def wait_for_workers(self) -> None:
        began = now()

        def all_work() -> bool:
            kinds = {it.worker for it in self.deliveries(ORDERED) if (it.confirmed_at or 0) > began}
            # Java has a worker for each acquire mode.
            return len(kinds) == len(self.workers) + 1

        until("every worker has acknowledged a record", all_work, 180, 1)

    def finish(self, totals: Counter[str]) -> tuple[Log, list[Violation]]:
        """Stops the producers, lets the groups drain, and checks their histories."""
        self.stop.set()
        acknowledged = self.producing.result()
        log = {place: record for place, record, _ in topics.read(self.cluster.address(), TOPIC)}
        totals["records"] += len(log)
        totals["scheduled records"] += sum(it.job.due_at > 0 for it in log.values())
        drain(lambda: sum(len(unfinished(log, self.deliveries(group))) for group in GROUPS))
        # The histories must not grow while they are read.
        for worker in self.workers.values():
            worker.freeze()
        violations = list(check_log(log, acknowledged))
        for group in GROUPS:
            deliveries, is_ordered = self.deliveries(group), group == ORDERED
            found = check_group(log, deliveries, is_ordered)
            violations += (Violation(kind, f"{group}: {evidence}") for kind, evidence in found)
            totals.update(f"deliveries to {it.worker}" for it in deliveries)
            totals["releases"] += sum(it.action == "release" for it in deliveries)
            totals["unconfirmed deliveries"] += sum(not it.confirmed_at for it in deliveries)
            for it in repeats(deliveries, is_ordered):
                if not it.confirmed_at:
                    self.explain_stale(group, it, totals)
        return log, violations

    def explain_stale(self, group: str, delivery: Delivery, totals: Counter[str]) -> None:
        """Shows whether a deposed leader can have caused the delivery of a finished record."""
        totals["unconfirmed deliveries of finished records"] += 1
        if earlier := [at for at in self.resumed_at if at <= delivery.received_at]:
            ms = (delivery.received_at - earlier[-1]) // 1000
            print(f"{group}: {delivery.worker} received a finished record {ms} ms after a freeze")


def drain(remaining: Callable[[], int]) -> None:
    """Waits until nothing remains, or progress has stopped."""
    least, progress_at = sys.maxsize, time.monotonic()
    while (count := remaining()) and time.monotonic() < progress_at + STALL_SECONDS:
        if count < least:
            least, progress_at = count, time.monotonic()
        time.sleep(3)


def create_queue(cluster: Cluster) -> None:
    cluster.run(f"topic create {TOPIC} -p {topics.PARTITIONS}")
    for group in GROUPS:
        cluster.run(
            f"group config {group} --set share.auto.offset.reset=earliest "
            f"--set share.delivery.count.limit={DELIVERY_LIMIT}"
        )


def start_milena(cluster: Milena, is_tiered: bool) -> None:
    bucket = cluster.directory / "bucket"
    bucket.mkdir()
    tier = {"milena.tier.url": bucket.as_uri()} if is_tiered else {}
    create_queue(cluster.start({**SETTINGS, **MILENA_SETTINGS, **tier}, has_http=True))
    stamped = "--config message.timestamp.type=LogAppendTime"
    cluster.run(f"topic create {TARGET} -p {topics.PARTITIONS} {stamped}")
    settings = ["milena.schedule.max.ms=60000", f"milena.schedule.target={TARGET}"]
    if is_tiered:
        settings += ["remote.storage.enable=true", "segment.ms=3000", "local.retention.ms=1000"]
    cluster.run(f"topic alter {TOPIC} --set {' --set '.join(settings)}")
    cluster.run(
        f"group config {ORDERED} --set milena.share.ordering=key "
        "--set milena.share.retry.backoff.ms=20 --set milena.share.retry.backoff.max.ms=100"
    )


def inject(workload: Workload, chance: random.Random, totals: Counter[str]) -> None:
    """Kills or freezes a node or all nodes, and sometimes a worker with them."""
    workload.require_running()
    cluster = workload.cluster
    kind, nodes = chance.choice(["kills", "freezes"]), list(cluster.nodes.values())
    hits_all = kind == "kills" and chance.random() < 0.1
    victims = nodes if hits_all else [chance.choice(nodes)]
    totals[f"{kind} of {'all nodes' if hits_all else 'a node'}"] += 1
    if chance.random() < 0.2:
        # A JVM is expensive to start.
        names = chance.choices(["java", "librdkafka", "http"], [1, 4, 4])
        victims.append(workload.workers[names[0]])
        totals[f"additional {kind} of a worker"] += 1
    if kind == "kills":
        begin, seconds, end = Process.kill, chance.random(), Process.start
    else:
        begin, seconds, end = Process.freeze, chance.choice(FREEZE_SECONDS), Process.resume
    for victim in victims:
        begin(victim)
    time.sleep(seconds)
    if kind == "freezes":
        workload.resumed_at.append(now())
    for victim in victims:
        end(victim)
    for node in cluster.ids:
        cluster.wait_for_broker(node)
    time.sleep(chance.uniform(0.5, 2.5))


def report(violations: list[Violation]) -> set[str]:
    """Prints the first violations of each kind, and returns the kinds."""
    kinds = {violation.kind for violation in violations}
    for kind in sorted(kinds):
        evidence = [it.evidence for it in violations if it.kind == kind]
        print(f"{kind}: {len(evidence):,} violations", *evidence[:3], sep="\n  ")
    return kinds


def run_milena(options: argparse.Namespace, index: int) -> Counter[str]:
    seed = options.seed + index
    chance, totals = random.Random(seed), Counter[str]()
    with (
        scratch_directory(f"queues-{seed}-") as directory,
        Milena(options.binary, directory / "milena", 3, is_secure=False) as cluster,
    ):
        start_milena(cluster, is_tiered=seed % 2 == 0)
        path = f"/v3/clusters/{cluster.query('cluster info')['cluster_id']}"
        with Workload(cluster, options.rate, seed) as workload:
            workload.add_worker("http", ",".join(url + path for url in cluster.urls.values()))
            workload.wait_for_workers()
            for _ in range(index, options.faults, options.clusters):
                inject(workload, chance, totals)
            workload.wait_for_workers()
            log, violations = workload.finish(totals)

        def check_copies() -> list[Violation]:
            copies = [(record, at) for _, record, at in topics.read(cluster.address(), TARGET)]
            totals["copies in the target topic"] = len(copies)
            return list(check_target(log, copies))

        drain(lambda: len(check_copies()))
        check(f"seed {seed} has no violation", set(), report(violations + check_copies()))
    return totals


def run_kafka(options: argparse.Namespace) -> Counter[str]:
    totals = Counter[str]()
    with (
        scratch_directory("queues-") as directory,
        Kafka(options.binary, directory / "kafka", 1, is_secure=False) as cluster,
    ):
        create_queue(cluster.start("4.4", SETTINGS))
        with Workload(cluster, options.rate, options.seed) as workload:
            workload.wait_for_workers()
            until("1,000 deliveries", lambda: len(workload.deliveries(ORDERED)) >= 1000, pause=1)
            _, violations = workload.finish(totals)
        # A released record that follows its successor also counts as repeated.
        kinds = report(violations) - {"repeated"}
        check("Apache Kafka violates order and times, and loses nothing", {"order", "early"}, kinds)
    return totals


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binary", help="the milena binary")
    add("--faults", type=int, default=500, help="the kills and freezes of nodes, in all")
    add("--clusters", type=int, default=4, help="the clusters that share the faults")
    add("--rate", type=int, default=60, help="the records a second for each cluster")
    add("--seed", type=int, default=1, help="the seed of the first cluster")
    add("--kafka", action="store_true", help="expect violations from Apache Kafka, without faults")
    options = parser.parse_args()
    if options.kafka:
        totals = run_kafka(options)
    else:
        with ThreadPoolExecutor(options.clusters) as pool:
            runs = [pool.submit(run_milena, options, index) for index in range(options.clusters)]
        totals = sum((run.result() for run in runs), Counter[str]())
    for name, count in sorted(totals.items()):
        print(f"{count:>9,} {name}")


if __name__ == "__main__":
    main()
