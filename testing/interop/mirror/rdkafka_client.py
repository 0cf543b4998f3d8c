"""A librdkafka producer and two consumers. `applications.py` describes the protocol."""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

TOPIC = "librdkafka"
FINAL_RECORDS = 20


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def consume(address: str, isolation: str, stopping: threading.Event) -> None:
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": f"{TOPIC}-{isolation}",
            "isolation.level": isolation,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 200,
        }
    )
    consumer.subscribe([TOPIC])
    while not stopping.is_set():
        if (message := consumer.poll(0.1)) is None:
            continue
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            report(f"{isolation} {int(message.value() or b'')}")
    consumer.close()


def main() -> None:
    address, first = sys.argv[1], int(sys.argv[2])
    stopping, rejected = threading.Event(), threading.Event()
    consumers = [
        threading.Thread(target=consume, args=(address, isolation, stopping))
        for isolation in ("read_committed", "read_uncommitted")
    ]

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        report(f"{'failed' if error else 'acked'} {int(message.value() or b'')}")
        if error:
            rejected.set()

    def produce() -> None:
        settings = {"enable.idempotence": True, "message.timeout.ms": 30_000}
        producer = Producer({"bootstrap.servers": address, **settings})
        remaining = FINAL_RECORDS
        for number in itertools.count(first):
            remaining -= stopping.is_set()
            if remaining < 0 or rejected.is_set():
                break
            try:
                producer.produce(TOPIC, str(number), str(number), on_delivery=on_delivery)
            except KafkaException:
                report(f"failed {number}")
                break
            producer.poll(0)
            time.sleep(0.01)
        producer.flush()

    for thread in [*consumers, threading.Thread(target=produce)]:
        thread.start()
    sys.stdin.read()
    stopping.set()


if __name__ == "__main__":
    main()
