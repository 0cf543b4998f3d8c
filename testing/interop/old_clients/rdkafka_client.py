"""Writes and reads at a low rate with any release of confluent-kafka, and times each close.

usage: rdkafka_client.py BOOTSTRAP NAME SECONDS
"""

import sys
import time
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

BOOTSTRAP, NAME, SECONDS = sys.argv[1], sys.argv[2], int(sys.argv[3])
TIMEOUT_SECONDS = 60
MAX_CLOSE_SECONDS = 10
PAUSE_SECONDS = 0.5


def settings(role: str, more: dict[str, Any]) -> dict[str, Any]:
    # Level 5 has the disconnections. The level above has the assignment of an instance id.
    common = {"bootstrap.servers": BOOTSTRAP, "client.id": f"{NAME}_{role}", "log_level": 5}
    return {**common, "error_cb": print, **more}


def new_consumer(role: str) -> Consumer:
    return Consumer(settings(role, {"group.id": f"{NAME}_{role}", "auto.offset.reset": "earliest"}))


def write_transaction() -> None:
    producer = Producer(settings("transactional", {"transactional.id": NAME}))
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    producer.produce(NAME, b"0")
    producer.commit_transaction(TIMEOUT_SECONDS)


def describe_topic() -> None:
    admin = AdminClient(settings("admin", {}))
    for described in admin.describe_configs([ConfigResource("topic", NAME)]).values():
        if "retention.ms" not in described.result(TIMEOUT_SECONDS):
            sys.exit("the topic's settings are missing")


def read(consumer: Consumer, count: int) -> None:
    """Waits for the last of `count` records, which must be the next one."""
    record = consumer.poll(TIMEOUT_SECONDS)
    if record is None or record.error() or record.value() != b"%d" % (count - 1):
        sys.exit(
            f"expected record {count - 1}, got {record and (record.error() or record.value())!r}"
        )


def main() -> None:
    write_transaction()
    describe_topic()
    producer = Producer(settings("producer", {"enable.idempotence": True}))
    member, assigned = new_consumer("member"), new_consumer("assigned")
    member.subscribe([NAME])
    assigned.assign([TopicPartition(NAME, 0)])
    count, ends_at = 1, time.monotonic() + SECONDS
    while True:
        read(member, count)
        read(assigned, count)
        if time.monotonic() >= ends_at:
            break
        time.sleep(PAUSE_SECONDS)
        producer.produce(NAME, b"%d" % count)
        producer.flush(TIMEOUT_SECONDS)
        count += 1
    member.commit(asynchronous=False)
    began_at = time.monotonic()
    member.close()
    assigned.close()
    del producer, member, assigned
    seconds = time.monotonic() - began_at
    if seconds > MAX_CLOSE_SECONDS:
        sys.exit(f"closing took {seconds:.1f} s")
    print(f"read {count} records, and closed in {seconds:.1f} s")


if __name__ == "__main__":
    main()
