"""Produces eleven records to the topic `greetings`."""

import sys

from confluent_kafka import KafkaError, Message, Producer

producer = Producer(
    {
        "bootstrap.servers": sys.argv[1],
        "acks": "all",
        "enable.idempotence": True,
        "delivery.timeout.ms": 120_000,
        "partitioner": "murmur2_random",
    }
)
failures: list[KafkaError] = []


def on_delivery(error: KafkaError | None, record: Message) -> None:
    if error is not None:
        failures.append(error)
    elif record.key() is None:
        print(f"partition {record.partition()}, offset {record.offset()}")


def flush_or_exit() -> None:
    """Waits until every record is acknowledged or has failed."""
    producer.flush()
    if failures:
        sys.exit(f"a record was not acknowledged: {failures[0].str()}")


producer.produce("greetings", value="hello", on_delivery=on_delivery)
flush_or_exit()

# Records that are only queued share batches.
for number in range(1, 11):
    key, value = f"user-{number}", f"hello {number}"
    producer.produce("greetings", key=key, value=value, on_delivery=on_delivery)
    producer.poll(0)  # Runs the callbacks of finished records, which frees their memory.
flush_or_exit()
