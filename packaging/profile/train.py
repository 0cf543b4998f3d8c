"""Trains the optimizer on transactions, groups and queues: train.py BROKER HTTP_ADDRESS"""

import json
import sys
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from itertools import count
from typing import Any

from confluent_kafka import Consumer, Producer, ShareConsumer

SECONDS = 5
TIMEOUT = 60


def rounds() -> Iterator[int]:
    deadline = time.monotonic() + SECONDS
    for number in count():
        if time.monotonic() > deadline:
            return
        yield number


def transform(broker: str, protocol: str) -> None:
    """Consumes what it has produced, and commits the offsets in transactions or by itself."""
    topic = f"transform-{protocol}"
    producer = Producer({"bootstrap.servers": broker, "transactional.id": topic, "linger.ms": 0})
    producer.init_transactions(TIMEOUT)
    producer.list_topics(topic, TIMEOUT)
    consumer = Consumer(
        {
            "bootstrap.servers": broker,
            "group.id": topic,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe([topic])
    for number in rounds():
        producer.begin_transaction()
        for key in range(4):
            producer.produce(topic, key=str(key), value=b"v" * 270, headers={"round": str(number)})
        if consumer.consume(100, 0):
            if number % 3:
                positions = consumer.position(consumer.assignment())
                group = consumer.consumer_group_metadata()
                producer.send_offsets_to_transaction(positions, group, TIMEOUT)
            else:
                consumer.commit(asynchronous=False)
        if number % 50 == 49:
            producer.abort_transaction(TIMEOUT)
        else:
            producer.commit_transaction(TIMEOUT)
    consumer.close()


def work_queue(broker: str) -> None:
    producer = Producer({"bootstrap.servers": broker, "linger.ms": 0})
    producer.list_topics("jobs", TIMEOUT)
    consumer = ShareConsumer({"bootstrap.servers": broker, "group.id": "workers"})
    consumer.subscribe(["jobs"])
    received = 0
    for _ in rounds():
        for _ in range(40):
            producer.produce("jobs", value=b"v" * 520)
        producer.flush(TIMEOUT)
        received += len(consumer.poll(0.01))
    consumer.close()
    if not received:
        sys.exit("the share group received no record")


def work_over_http(address: str) -> None:
    """Produces jobs, and acknowledges them alone or with the next receive."""
    connection = HTTPConnection(address, timeout=TIMEOUT)

    def call(path: str, body: object = None) -> Any:
        method, content = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
        connection.request(method, path, content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
        if response.status >= 300:
            sys.exit(f"{path}: {text}")
        return json.loads(text)

    cluster = f"/v3/clusters/{call('/v3/clusters')['data'][0]['cluster_id']}"
    call(f"{cluster}/queues", {"name": "mails", "group": "senders"})
    group = f"{cluster}/share-groups/senders/records"
    receipts: list[str] = []
    for number in rounds():
        value = {"type": "JSON", "data": {"number": number, "text": "v" * 310}}
        call(f"{cluster}/topics/mails/records", {"value": value})
        if number % 8 < 2:
            continue
        if receipts and number % 3 == 0:
            call(f"{group}:acknowledge", {"receipts": receipts})
            receipts = []
        wanted = {"topic_name": "mails", "max_records": 5, "acknowledge": {"receipts": receipts}}
        receipts = [record["receipt"] for record in call(f"{group}:receive", wanted)["data"]]


if __name__ == "__main__":
    transform(sys.argv[1], "classic")
    transform(sys.argv[1], "consumer")
    work_queue(sys.argv[1])
    work_over_http(sys.argv[2])
