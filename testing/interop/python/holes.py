#!/usr/bin/env python3
"""kafka-python and librdkafka (confluent-kafka) read logs with holes.
Arguments: the broker, the file that says what there is to find (see java/Reading.java)."""

import sys
import time

import confluent_kafka
import kafka

import check

SERVER = sys.argv[1]
LIMIT_SECONDS = 20

# Offsets and values.
Records = list[tuple[int, bytes]]


def kafka_python(topic: str, offset: int, last: int, isolation: str) -> Records:
    partition = kafka.TopicPartition(topic, 0)
    consumer = kafka.KafkaConsumer(
        bootstrap_servers=SERVER,
        auto_offset_reset="earliest",
        fetch_max_wait_ms=10,
        isolation_level=isolation,
    )
    consumer.assign([partition])
    consumer.seek(partition, offset)
    deadline = time.monotonic() + LIMIT_SECONDS
    found: Records = []
    while consumer.position(partition) <= last and time.monotonic() < deadline:
        records = consumer.poll(timeout_ms=500).get(partition, [])
        found += [(record.offset, record.value) for record in records]
    consumer.close()
    return found


def librdkafka(topic: str, offset: int, last: int, isolation: str) -> Records:
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": SERVER,
            "group.id": "holes",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 10,
            "log_level": 0,
            "isolation.level": isolation,
        }
    )
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
    deadline = time.monotonic() + LIMIT_SECONDS
    found: Records = []
    while (not found or found[-1][0] < last) and time.monotonic() < deadline:
        for record in consumer.consume(1000, 0.1):
            at, value = record.offset(), record.value()
            assert at is not None and value is not None, record.error()
            found.append((at, value))
    consumer.close()
    return found


def main() -> None:
    with open(sys.argv[2], encoding="utf-8") as readings:
        lines = [line.split() for line in readings]
    for name, read in [("librdkafka", librdkafka), ("kafka-python", kafka_python)]:
        for topic, offset, isolation, *expected in lines:
            last = int(expected[-1].split(":")[0])
            records = read(
                topic,
                int(offset),
                last,
                "read_committed" if isolation == "committed" else "read_uncommitted",
            )
            found = [f"{at}:{value.split()[0].decode()}" for at, value in records]
            check.same(f"{name}: {topic} from {offset}, {isolation}", expected, found)


if __name__ == "__main__":
    main()
