"""Runs a librdkafka share consumer for each group.

It prints the lines that the nemesis's `workload/queue/foreign.rs` reads.

usage: queue_worker.py PROPERTIES TOPIC GROUP...
"""

import os
import random
import sys
import threading
import time
import traceback
from pathlib import Path

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

# A client prefetches, so a record may have been acquired before the poll that returns it. It was
# not in the client during the last empty poll, but may have been on its way for this long.
TRANSIT_MICROSECONDS = 1_000_000
WORK_SECONDS = 0.02
SETTINGS = {
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": "20",
    "reconnect.backoff.max.ms": "300",
}


def now() -> int:
    return time.time_ns() // 1000


def report(group: str, message: Message, event: str) -> None:
    os.write(1, f"librdkafka {group} {message.partition()} {message.offset()} {event}\n".encode())


def work(consumer: ShareConsumer, group: str, messages: list[Message], requested_at: int) -> None:
    received_at = now()
    time.sleep(random.uniform(0, WORK_SECONDS))
    for it in messages:
        assert not it.error(), it.error()
        key = "null" if (raw := it.key()) is None else raw.decode()
        value, count = (it.value() or b"").decode(), it.delivery_count() or 0
        *_, releases, outcome = value.split(":")
        action = "release" if count <= int(releases) else outcome
        report(group, it, f"{action} {key} {value} {count} {requested_at} {received_at} {now()}")
        consumer.acknowledge(it, AcknowledgeType[action.upper()])
    stored = {it.partition for it, error in consumer.commit_sync().items() if not error}
    for it in messages:
        if it.partition() in stored:
            report(group, it, f"confirmed {now()}")


def run(properties: str, topic: str, group: str) -> None:
    access = dict(line.split("=", 1) for line in Path(properties).read_text().splitlines())
    consumer = ShareConsumer({**access, **SETTINGS, "group.id": group})
    consumer.subscribe([topic])
    requested_at = now()
    while True:
        polled_at = now()
        try:
            if messages := list(consumer.poll(0.2)):
                work(consumer, group, messages, requested_at)
            else:
                requested_at = polled_at - TRANSIT_MICROSECONDS
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print(error, file=sys.stderr)


def exit_process(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = exit_process
    for name in sys.argv[3:]:
        threading.Thread(target=run, args=(*sys.argv[1:3], name)).start()
