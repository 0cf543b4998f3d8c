"""Prints the topic `greetings` as a member of a consumer group, until Ctrl-C."""

import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException

stopping = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stopping.set())

settings = {
    "bootstrap.servers": sys.argv[1],
    "group.id": "greeters",
    "group.protocol": "consumer",
    "auto.offset.reset": "earliest",
    "enable.auto.offset.store": False,
}
# Closing commits the stored offsets and leaves the group.
with Consumer(settings) as consumer:
    consumer.subscribe(["greetings"])
    while not stopping.is_set():
        record = consumer.poll(1)
        if record is None:
            continue
        if error := record.error():
            if error.fatal():
                raise KafkaException(error)
            print(error.str(), file=sys.stderr)
            continue
        print((record.value() or b"").decode(errors="replace"), flush=True)
        # Only now may the client commit the record's offset.
        consumer.store_offsets(record)
