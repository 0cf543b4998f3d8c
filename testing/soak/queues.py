"""A queue with delivery times, a target topic, and a share group with key order and one without.

The jobs and the checker are those of `testing/interop/queue_faults`.
"""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Callable, Iterator

from confluent_kafka import (
    AcknowledgeType,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
)
from queue_faults.checker import Violation, check_group, check_log, check_target
from queue_faults.history import DELIVERY_LIMIT, NO_KEY, Delivery, Job, Place, Record, now
from queue_faults.topics import KEYS, random_job
from queue_faults.workers import TRANSIT_MICROSECONDS, decode

from .deployment import HTTP_PORT, Cluster
from .ledger import require
from .state import STALL_SECONDS, Soak
from .streams import BURST, PAUSE_SECONDS, PRODUCER_SETTINGS, connect_consumer, poll

PARTITIONS = 2


class Queue:
    """Its clients can stop, and start again in another cluster. The history covers all of them."""

    def __init__(self, soak: Soak, prefix: str, cluster: Cluster) -> None:
        self.soak, self.cluster, self.random = soak, cluster, soak.random(prefix)
        self.topic, self.target = f"{prefix}-jobs", f"{prefix}-due-jobs"
        self.ordered, self.auditors = f"{prefix}-ordered", f"{prefix}-auditors"
        self.deliveries: dict[str, list[Delivery]] = {self.ordered: [], f"{prefix}-unordered": []}
        self.acknowledged: list[tuple[Place, Record]] = []
        self.log: dict[Place, Record] = {}
        self.copies: list[tuple[Record, int]] = []
        self.serials, self.leaving = itertools.count(), threading.Event()
        self.threads: list[threading.Thread] = []
        self.create()

    def create(self) -> None:
        retention_ms, run = self.soak.retention_seconds * 1000, self.cluster.run
        common = f"-p {PARTITIONS} -r 3 -c retention.ms={retention_ms}"
        run(f"topic create {self.target} {common} -c message.timestamp.type=LogAppendTime")
        schedule = f"-c milena.schedule.max.ms=20000 -c milena.schedule.target={self.target}"
        tiering = f"-c remote.storage.enable=true -c local.retention.ms={retention_ms // 30}"
        run(f"topic create {self.topic} {common} {schedule} {tiering}")
        for group in self.deliveries:
            settings = [
                "share.auto.offset.reset=earliest",
                f"share.delivery.count.limit={DELIVERY_LIMIT}",
                *(["milena.share.ordering=key"] if group == self.ordered else []),
            ]
            run(f"group config {group} --set {' --set '.join(settings)}")

    def start(self, *, has_http: bool = False) -> None:
        self.leaving.clear()
        self.threads = []
        self.producer = self.spawn(self.produce)
        self.spawn(self.audit)
        for group in self.deliveries:
            self.spawn(self.work, group)
        self.spawn(self.work_over_http if has_http else self.work, self.ordered)

    def spawn(self, work: Callable[..., None], *arguments: object) -> threading.Thread:
        self.threads.append(self.soak.spawn(f"{self.topic}: {work.__name__}", work, *arguments))
        return self.threads[-1]

    def stop(self) -> None:
        """Leaves scheduled and blocked records behind."""
        self.leaving.set()
        for thread in self.threads:
            thread.join(STALL_SECONDS)
            require(not thread.is_alive(), f"{thread.name} does not stop")

    def produce(self) -> None:
        counter = f"records written to {self.topic}"

        def delivered(error: KafkaError | None, message: Message) -> None:
            require(error is None, f"a write failed: {error}")
            self.acknowledged.append(decode(message))
            self.soak.progress(counter)

        self.soak.progress(counter, 0)
        codec = {"compression.type": "zstd"}
        producer = Producer(self.cluster.client_settings() | PRODUCER_SETTINGS | codec)
        while not self.leaving.wait(PAUSE_SECONDS) and not self.soak.stopping.is_set():
            for serial in itertools.islice(self.serials, BURST):
                job, key = random_job(serial, self.random), self.random.choice(KEYS)
                headers: dict[str, str | bytes | None] = {}
                if job.due_at:
                    headers["milena.deliver.at"] = str(job.due_at // 1000)
                producer.produce(self.topic, str(job), key, on_delivery=delivered, headers=headers)
            producer.poll(0)
        producer.flush()

    def audit(self) -> None:
        """Reads both topics in a consumer group, whose offsets must skip nothing in a switch."""
        counter = f"records copied to {self.target}"
        self.soak.progress(counter, 0)
        settings: dict[str, object] = {
            "group.id": self.auditors,
            "enable.auto.commit": True,
            "auto.offset.reset": "earliest",
        }
        with contextlib.closing(connect_consumer(self.cluster, settings)) as consumer:
            consumer.subscribe([self.topic, self.target])
            while not self.leaving.is_set():
                for message in poll(consumer):
                    place, record = decode(message)
                    if message.topic() == self.topic:
                        require(self.log.setdefault(place, record) == record, f"{place} changed")
                    else:
                        self.copies.append((record, message.timestamp()[1] * 1000))
                        self.soak.progress(counter)

    def note(self, group: str, found: tuple[Place, Record], count: int, since: int) -> Delivery:
        worker, action = threading.current_thread().name, found[1].job.action(count)
        delivery = Delivery(worker, *found, action, since, now(), now())
        self.deliveries[group].append(delivery)
        return delivery

    def work(self, group: str) -> None:
        counter, since = f"jobs acknowledged by {group}", now()
        self.soak.progress(counter, 0)
        own = {"group.id": group, "share.acknowledgement.mode": "explicit"}
        with contextlib.closing(ShareConsumer(self.cluster.client_settings() | own)) as consumer:
            consumer.subscribe([self.topic])
            while not self.leaving.is_set():
                polled_at, batch = now(), []
                try:
                    for it in consumer.poll(0.5):
                        batch.append(self.note(group, decode(it), it.delivery_count() or 0, since))
                        consumer.acknowledge(it, AcknowledgeType[batch[-1].action.upper()])
                    results = consumer.commit_sync() if batch else {}
                except KafkaException as error:
                    require(not error.args[0].fatal(), str(error))
                    continue
                if not batch:
                    since = polled_at - TRANSIT_MICROSECONDS
                stored = {it.partition for it, failure in results.items() if not failure}
                for delivery in batch:
                    if delivery.place[0] in stored:
                        delivery.confirmed_at = now()
                        self.soak.progress(counter)

    def work_over_http(self, group: str) -> None:
        counter, cluster = "jobs acknowledged over HTTP", self.cluster
        self.soak.progress(counter, 0)
        path = f"/v3/clusters/{cluster.query('cluster info')['cluster_id']}/share-groups/{group}"

        def post(verb: str, **body: object) -> tuple[int, str]:
            node = self.random.choice(cluster.nodes)
            status, text = cluster.request(node, HTTP_PORT, "POST", f"{path}/records:{verb}", body)
            require(status in (200, 409), f"{verb} at {node.name} returned {status} {text}")
            return status, text

        while not self.leaving.wait(PAUSE_SECONDS):
            with contextlib.suppress(OSError):
                since = now()
                _, text = post("receive", topic_name=self.topic, max_wait_ms=2000)
                for it in json.loads(text).get("data", []):
                    key = it["key"]["data"] if it["key"] else NO_KEY
                    record = Record(key, Job.parse(it["value"]["data"]))
                    place = it["partition_id"], it["offset"]
                    delivery = self.note(group, (place, record), it["delivery_count"], since)
                    status, _ = post(
                        "acknowledge", action=delivery.action, receipts=[it["receipt"]]
                    )
                    if status == 200:
                        delivery.confirmed_at = now()
                        self.soak.progress(counter)

    def violations(self) -> Iterator[Violation]:
        log = self.log.copy()
        yield from check_log(log, self.acknowledged)
        yield from check_target(log, self.copies.copy())
        for group, deliveries in self.deliveries.items():
            for kind, evidence in check_group(log, deliveries.copy(), group == self.ordered):
                yield Violation(kind, f"{group}: {evidence}")

    def finish(self) -> None:
        """Lets the clients catch up once the soak has stopped, and checks the history."""
        self.soak.draining.wait()
        self.producer.join()
        deadline = time.monotonic() + STALL_SECONDS / 2
        while time.monotonic() < deadline and any("lost" in it.kind for it in self.violations()):
            time.sleep(3)
        self.stop()
        found = list(self.violations())
        require(not found, f"{len(found)} violations, first {found[:3]}")
