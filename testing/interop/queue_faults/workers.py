"""Workers on librdkafka and on HTTP, one thread for each group.

usage: workers.py librdkafka|http ADDRESSES DIRECTORY GROUP...
"""

import http.client
import json
import os
import random
import sys
import threading
import time
import traceback
import urllib.parse
from contextlib import closing
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

from .history import NO_KEY, TOPIC, Job, Place, Record, now

# A client prefetches, so a record may have been acquired before the poll that returns it. It was
# not in the client during the last empty poll, but may have been on its way for this long.
TRANSIT_MICROSECONDS = 1_000_000
WORK_SECONDS = 0.02


class Journal:
    """Writes the lines of `history`."""

    def __init__(self, file: Path) -> None:
        self.file = file.open("a", buffering=1)

    def work(self, batch: list[tuple[Place, Record, str]], requested_at: int) -> None:
        received_at = now()
        time.sleep(random.uniform(0, WORK_SECONDS))
        times = f"{requested_at} {received_at} {now()}"
        for (partition, offset), (key, job), action in batch:
            self.file.write(f"delivered {partition} {offset} {key} {job} {action} {times}\n")

    def confirm(self, place: Place) -> None:
        self.file.write(f"confirmed {place[0]} {place[1]} {now()}\n")


def decode(message: Message) -> tuple[Place, Record]:
    partition, offset, key = message.partition(), message.offset(), message.key()
    assert not message.error() and partition is not None and offset is not None, message.error()
    job = Job.parse((message.value() or b"").decode())
    return (partition, offset), Record(NO_KEY if key is None else key.decode(), job)


def librdkafka_worker(addresses: str, group: str, journal: Journal) -> None:
    consumer = ShareConsumer(
        {
            "bootstrap.servers": addresses,
            "group.id": group,
            "share.acknowledgement.mode": "explicit",
            "max.poll.records": 20,
            "reconnect.backoff.max.ms": 300,
        }
    )
    consumer.subscribe([TOPIC])
    requested_at = now()
    while True:
        polled_at = now()
        try:
            messages = list(consumer.poll(0.2))
            if not messages:
                requested_at = polled_at - TRANSIT_MICROSECONDS
                continue
            batch = []
            for message in messages:
                place, record = decode(message)
                batch.append((place, record, record.job.action(message.delivery_count() or 0)))
            journal.work(batch, requested_at)
            for message, (_, _, action) in zip(messages, batch, strict=True):
                consumer.acknowledge(message, AcknowledgeType[action.upper()])
            stored = {it.partition for it, error in consumer.commit_sync().items() if not error}
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print(error)
            continue
        for place, _, _ in batch:
            if place[0] in stored:
                journal.confirm(place)


def post(urls: str, group: str, verb: str, body: object) -> list[Any]:
    """Calls any node, as a load balancer would. Returns nothing if the outcome is unknown."""
    url = urllib.parse.urlsplit(random.choice(urls.split(",")))
    path = f"{url.path}/share-groups/{group}/records:{verb}"
    try:
        with closing(http.client.HTTPConnection(url.netloc, timeout=5)) as connection:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read()
    except (OSError, http.client.HTTPException):
        time.sleep(0.05)
        return []
    assert response.status in (200, 409, 503), (verb, response.status, text)
    if response.status != 200:
        print(verb, response.status, text[:300])
        time.sleep(0.05)
    return list(json.loads(text).get("data", []))


def http_worker(urls: str, group: str, journal: Journal) -> None:
    while True:
        request = {"topic_name": TOPIC, "max_records": random.randint(1, 20), "max_wait_ms": 1000}
        requested_at, disappears = now(), random.random() < 0.01
        batch, receipts = [], {}
        for it in post(urls, group, "receive", request):
            place, job = (it["partition_id"], it["offset"]), Job.parse(it["value"]["data"])
            action = "abandon" if disappears else job.action(it["delivery_count"])
            batch.append((place, Record(it["key"]["data"] if it["key"] else NO_KEY, job), action))
            receipts[place] = it["receipt"]
        journal.work(batch, requested_at)
        if batch and random.random() < 0.1:
            post(urls, group, "acknowledge", {"action": "renew", "receipts": [*receipts.values()]})
        for action in {action for _, _, action in batch} - {"abandon"}:
            places = [place for place, _, wanted in batch if wanted == action]
            request = {"action": action, "receipts": [receipts[place] for place in places]}
            for index, result in enumerate(post(urls, group, "acknowledge", request)):
                if result["error_code"] == 200:
                    journal.confirm(places[index])


def exit_process(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    kind, addresses, directory, *groups = sys.argv[1:]
    threading.excepthook = exit_process
    worker = {"librdkafka": librdkafka_worker, "http": http_worker}[kind]
    for group in groups:
        journal = Journal(Path(directory, f"{group}.{kind}.{now()}.history"))
        threading.Thread(target=worker, args=(addresses, group, journal)).start()


if __name__ == "__main__":
    main()
