#!/usr/bin/env python3
"""kafka-python and librdkafka (confluent-kafka) log in.
Argument: the file of logins (see testing/interop/src/logins)."""

import concurrent.futures
import itertools
import json
import logging
import sys
import threading
import time
from collections.abc import Callable
from typing import TypedDict

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

LIMIT_SECONDS = 15

# A function that writes a value, and one that gives the values that have come.
Connection = tuple[Callable[[bytes], None], Callable[[], list[bytes | None]]]


class Login(TypedDict):
    """A line of the file of logins."""

    name: str
    address: str
    protocol: str
    certificate: str
    mechanism: str
    user: str
    password: str
    topic: str
    seconds: int


class Warnings(logging.Handler):
    """The failures in each thread. kafka-python only logs why it cannot connect.

    An attempt loses the cause if a busy machine lets it read only after the connection's close.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.failures = threading.local()

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if text.startswith("Bootstrap connection"):
            self.failures.text = f"{getattr(self.failures, 'text', '')} {text}"


WARNINGS = Warnings()


class Token(AbstractTokenProvider):  # type: ignore[misc]  # the base has no types
    def __init__(self, token: str) -> None:
        super().__init__()
        self.value = token

    def token(self) -> str:
        return self.value


def kafka_python(login: Login) -> Connection:
    settings = {
        "bootstrap_servers": login["address"],
        "security_protocol": login["protocol"],
        "ssl_cafile": "authority.pem",
    }
    if login["certificate"]:
        settings["ssl_certfile"] = login["certificate"]
    if login["mechanism"] == "OAUTHBEARER":
        settings |= {
            "sasl_mechanism": "OAUTHBEARER",
            "sasl_oauth_token_provider": Token(login["password"]),
        }
    elif login["mechanism"]:
        settings |= {
            "sasl_mechanism": login["mechanism"],
            "sasl_plain_username": login["user"],
            "sasl_plain_password": login["password"],
        }
    try:
        producer = kafka.KafkaProducer(**settings, bootstrap_timeout_ms=5000)
    except kafka.errors.KafkaTimeoutError as error:
        raise TimeoutError(WARNINGS.failures.text) from error
    consumer = kafka.KafkaConsumer(**settings, auto_offset_reset="earliest", fetch_max_wait_ms=10)
    partition = kafka.TopicPartition(login["topic"], 0)
    consumer.assign([partition])

    def write(value: bytes) -> None:
        producer.send(login["topic"], value).get(LIMIT_SECONDS)

    def read() -> list[bytes | None]:
        return [record.value for record in consumer.poll(100).get(partition, [])]

    return write, read


def librdkafka(login: Login) -> Connection:
    errors: list[confluent_kafka.KafkaError] = []
    settings = {
        "bootstrap.servers": login["address"],
        "security.protocol": login["protocol"],
        "ssl.ca.location": "authority.pem",
        "log_level": 0,
        "error_cb": errors.append,
    }
    if login["certificate"]:
        settings |= {
            "ssl.certificate.location": login["certificate"],
            "ssl.key.location": login["certificate"],
        }
    if login["mechanism"] == "OAUTHBEARER":
        settings |= {
            "sasl.mechanism": "OAUTHBEARER",
            "oauth_cb": lambda _: (login["password"], time.time() + 3600),
        }
    elif login["mechanism"]:
        settings |= {
            "sasl.mechanism": login["mechanism"],
            "sasl.username": login["user"],
            "sasl.password": login["password"],
        }
    producer = confluent_kafka.Producer(settings)
    consumer = confluent_kafka.Consumer(
        settings | {"group.id": "logins", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    )
    consumer.assign([confluent_kafka.TopicPartition(login["topic"], 0, 0)])

    def written(error: confluent_kafka.KafkaError | None, _: confluent_kafka.Message) -> None:
        if error:
            errors.append(error)

    def fail() -> None:
        if errors:
            raise confluent_kafka.KafkaException(errors[0])

    def write(value: bytes) -> None:
        producer.produce(login["topic"], value, on_delivery=written)
        while producer.flush(0.1):
            fail()
        fail()

    def read() -> list[bytes | None]:
        fail()
        return [record.value() for record in consumer.consume(100, 0.1) if not record.error()]

    return write, read


def use(client: str, connect: Callable[[Login], Connection], login: Login) -> str:
    """Writes records and reads each of them, until the time of the login is over."""
    try:
        write, read = connect(login)
        end = time.monotonic() + login["seconds"]
        for number in itertools.count():
            value = f"{client} {login['name']} {number}".encode()
            write(value)
            deadline = time.monotonic() + LIMIT_SECONDS
            while value not in read():
                if time.monotonic() > deadline:
                    raise TimeoutError(f"record {number} was not read")
            if number >= 2 and time.monotonic() > end:
                break
    except Exception as error:  # whatever it is, it is shown
        return f"{type(error).__name__}: {error}".replace("\n", " ")
    return "ok"


def main() -> None:
    logging.getLogger("kafka").addHandler(WARNINGS)
    with open(sys.argv[1], encoding="utf-8") as file:
        logins = [json.loads(line) for line in file]
    clients = [("kafka-python", kafka_python), ("librdkafka", librdkafka)]
    with concurrent.futures.ThreadPoolExecutor(2 * len(logins)) as pool:
        running = [
            (client, login["name"], pool.submit(use, client, connect, login))
            for client, connect in clients
            for login in logins
        ]
        for client, name, outcome in running:
            print(client, name, outcome.result(), sep="\t", flush=True)


if __name__ == "__main__":
    main()
