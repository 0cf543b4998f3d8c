"""Queue workers that keep running through an upgrade, or start at the new feature level."""

import http.client
import itertools
import json
import time
import urllib.error
import urllib.request
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from nodes import Cluster, until
from upgrade_clients import (
    INPUT,
    PARTITIONS,
    REQUEST_SECONDS,
    IdempotentProducer,
    Workload,
    number_of,
    read_committed,
)

DEAD_LETTERS = "dlq.retries"
RETRY_SETTINGS = [
    "share.auto.offset.reset=earliest",
    "share.delivery.count.limit=10",
    "milena.share.retry.backoff.ms=2000",
    "milena.share.retry.backoff.max.ms=2000",
    f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
    "errors.deadletterqueue.copy.record.enable=true",
]
POLLS_PER_CONSUMER = 20
# The name of a topic, and of its share group.
ORDERED = "ordered"
TARGET = "due"
KEYS = 20
DELAY_MS = 3000


class RetryingMember(Workload):
    """Releases and rejects some of the input, and often closes while it holds records."""

    def __init__(self, cluster: Cluster, program: str) -> None:
        super().__init__("retries", cluster.bootstrap)
        enable = "--config errors.deadletterqueue.group.enable=true"
        cluster.run(program, f"topic create {DEAD_LETTERS} -p 1 -r 3 {enable}")
        cluster.run(program, " --set ".join([f"group config {self.name}", *RETRY_SETTINGS]))
        self.settings |= {"group.id": self.name, "share.acknowledgement.mode": "explicit"}
        self.confirmed: set[int] = set()
        self.has_retries = False
        self.join_group()

    def join_group(self) -> None:
        self.consumer = ShareConsumer(self.settings)
        self.consumer.subscribe([INPUT])
        self.polls = 0

    def step(self) -> None:
        # A poll returns only one batch of scattered retries, so a pause after each would let the
        # member fall behind.
        if not self.has_retries:
            self.stopping.wait(0.2)
        self.has_retries = False
        try:
            self.work()
        except KafkaException:
            # A leader or a coordinator is moving.
            return

    def work(self) -> None:
        messages = [it for it in self.consumer.poll(1.0) if not it.error()]
        if again := self.confirmed.intersection(map(number_of, messages)):
            self.faults.append(f"got {sorted(again)} again after they were finished")
        self.has_retries = any(it.delivery_count() != 1 for it in messages)
        self.polls += bool(messages)
        if self.polls == POLLS_PER_CONSUMER:
            self.close()
            self.join_group()
            return
        finished = {}
        for message in messages:
            number = number_of(message)
            if number % 7 == 1 and message.delivery_count() == 1:
                self.consumer.acknowledge(message, AcknowledgeType.RELEASE)
                continue
            outcome = AcknowledgeType.REJECT if is_poison(number) else AcknowledgeType.ACCEPT
            self.consumer.acknowledge(message, outcome)
            finished[number] = message.partition()
        self.done |= finished.keys()
        results = self.consumer.commit_sync(REQUEST_SECONDS)
        stored = {it.partition for it, error in results.items() if error is None}
        self.confirmed |= {number for number, partition in finished.items() if partition in stored}

    def close(self) -> None:
        self.consumer.close()

    def wait_for_dead_letters(self, at: str) -> None:
        rejected = set(filter(is_poison, self.done.copy()))
        until("all dead letters exist", lambda: rejected <= {*read_committed(at, DEAD_LETTERS, 1)})


def is_poison(number: int) -> bool:
    return number % 7 == 0


class SchedulingProducer(IdempotentProducer):
    """Writes all numbers with `KEYS` keys in turn, and delays every seventh."""

    def __init__(self, bootstrap: str) -> None:
        super().__init__(bootstrap, 0, 1, rate=10)
        self.name = f"producer of {ORDERED}"
        self.due_ms: dict[int, int] = {}

    def step(self) -> None:
        due_ms = int(time.time() * 1000) + (0 if self.next % 7 else DELAY_MS)
        self.due_ms[self.next] = due_ms
        self.producer.produce(
            ORDERED,
            str(self.next),
            key=str(self.next % KEYS),
            headers={"milena.deliver.at": str(due_ms)},
            on_delivery=self.delivered,
        )
        self.next += 1
        self.producer.poll(0)
        self.stopping.wait(self.pause)


class OrderedQueue:
    """A topic with delivery times and a target, whose group has a Kafka and an HTTP worker."""

    def __init__(self, cluster: Cluster, program: str) -> None:
        schedule = f"-c milena.schedule.max.ms=60000 -c milena.schedule.target={TARGET}"
        for topic in [TARGET, f"{ORDERED} {schedule}"]:
            cluster.run(program, f"topic create {topic} -p {PARTITIONS} -r 3")
        for setting in ["milena.share.ordering=key", "share.auto.offset.reset=earliest"]:
            cluster.run(program, f"group config {ORDERED} --set {setting}")
        self.cluster = cluster
        self.received: set[int] = set()
        self.producer = SchedulingProducer(cluster.bootstrap)
        self.workloads = [self.producer, KafkaWorker(self), HttpWorker(self)]

    def work_on(self, worker: Workload, numbers: list[int]) -> None:
        for number in numbers:
            if time.time() * 1000 < self.producer.due_ms[number]:
                worker.faults.append(f"got {number} early")
            if number >= KEYS and number - KEYS not in self.received:
                worker.faults.append(f"got {number} out of order")
        self.received.update(numbers)
        worker.done.update(numbers)
        # Lets the other worker take its turn.
        worker.stopping.wait(0.3)

    def check(self) -> None:
        until("both workers get records", lambda: all(it.done for it in self.workloads))
        at, written = self.cluster.bootstrap, self.producer.done.copy()
        until("all due records are received", lambda: written <= self.received.copy())
        until("all due records are copied", lambda: written <= read_committed(at, TARGET).keys())


class KafkaWorker(Workload):
    def __init__(self, queue: OrderedQueue) -> None:
        super().__init__("Kafka worker", queue.cluster.bootstrap)
        self.queue = queue
        self.consumer = ShareConsumer({**self.settings, "group.id": ORDERED})
        self.consumer.subscribe([ORDERED])

    def step(self) -> None:
        try:
            messages = self.consumer.poll(1.0)
            self.queue.work_on(self, [number_of(it) for it in messages if not it.error()])
        except KafkaException:
            self.stopping.wait(0.2)

    def close(self) -> None:
        self.consumer.close()


class HttpWorker(Workload):
    """Sends each call to the next node, as a load balancer does."""

    def __init__(self, queue: OrderedQueue) -> None:
        super().__init__("HTTP worker", queue.cluster.bootstrap)
        self.queue = queue
        self.ports = itertools.cycle(queue.cluster.http_ports.values())
        self.group = f"/{self.call('')[0]['cluster_id']}/share-groups/{ORDERED}"

    def call(self, path: str, **body: object) -> list[dict[str, Any]]:
        url = f"http://127.0.0.1:{next(self.ports)}/v3/clusters{path}"
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=REQUEST_SECONDS) as response:
            return list(json.load(response)["data"])

    def step(self) -> None:
        path = f"{self.group}/records"
        try:
            got = self.call(f"{path}:receive", topic_name=ORDERED, max_records=9, max_wait_ms=500)
            self.queue.work_on(self, [int(it["value"]["data"]) for it in got])
            if got:
                self.call(f"{path}:acknowledge", receipts=[it["receipt"] for it in got])
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, urllib.error.HTTPError) and error.code not in (409, 503):
                self.faults.append(error.read().decode())
            self.stopping.wait(0.2)

    def close(self) -> None:
        """There is no consumer to close."""
