"""A secure Kafka cluster of two brokers, and what an operator does there to prepare a link."""

import argparse
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Self

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from launcher import Settings, check, until, write_properties

from .brokers import ADMIN, SCRAM_MODULE, Kafka, Milena

LINK = "old"
LINK_USER = "mirror"
LINK_PASSWORD = "link-password-3f9a"
# Cleaning and retention run often, and failures are noticed soon.
SETTINGS = {
    "auto.leader.rebalance.enable": "false",
    "unclean.leader.election.enable": "true",
    "log.initial.task.delay.ms": 500,
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 500,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
    "zookeeper.session.timeout.ms": 10_000,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000,
}


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("binary", help="the milena binary")
    parser.add_argument("--kafka", choices=["4.4", "2.8"], default="4.4", help="the source")
    return parser


class Source(Kafka):
    def __init__(self, binary: str, directory: Path, version: str) -> None:
        super().__init__(binary, directory / "kafka", size=2, is_secure=True)
        self.version = version
        self.client_settings: dict[str, Any] = {
            "bootstrap.servers": self.address("ADMIN"),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": ADMIN[0],
            "sasl.password": ADMIN[1],
            "log_level": 0,
        }

    def open(self, settings: Settings | None = None) -> Self:
        """Starts the cluster, and adds the link's user with the permissions that any link needs."""
        self.start(self.version, {**SETTINGS, **(settings or {})})
        self.admin = AdminClient(self.client_settings)
        until("both brokers are up", lambda: len(self.admin.list_topics(timeout=30).brokers) == 2)
        self.run(f"user add {LINK_USER} --password-file -", LINK_PASSWORD)
        self.run(f"acl add {LINK_USER} read describe-configs --topic *")
        self.run(f"acl add {LINK_USER} describe --group *")
        return self

    def create_topic(
        self, name: str, config: Settings | None = None, replicas: list[list[int]] | None = None
    ) -> None:
        """Creates a topic, by default with one partition that broker 1 leads."""
        replicas = replicas or [[1, 2]]
        settings = {key: str(value) for key, value in (config or {}).items()}
        topic = NewTopic(name, len(replicas), replica_assignment=replicas, config=settings)
        # ZooKeeper deletes a topic of the same name in the background.
        until(f"{name} is created", lambda: not self.admin.create_topics([topic])[name].exception())
        self.read_log(name)

    def producer(self, settings: Settings | None = None) -> Producer:
        return Producer({**self.client_settings, "enable.idempotence": True, **(settings or {})})

    def write(self, topic: str, values: Iterable[object], settings: Settings | None = None) -> None:
        send(self.producer(settings), topic, ((None, value) for value in values))

    def link_options(self, destination: Milena) -> str:
        """Gives the destination the link's credentials, and returns the options that use them."""
        login = f'{SCRAM_MODULE} username="{LINK_USER}" password="{LINK_PASSWORD}";'
        properties = {
            "bootstrap.servers": self.address("SECURE"),
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": login,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.certificate,
        }
        write_properties(destination.directory / "link.properties", properties)
        return f"--from {self.address('SECURE')} --source-config link.properties"


def send(producer: Producer, topic: str, records: Iterable[tuple[str | None, object]]) -> None:
    """Writes keys and values, and waits for their acknowledgements. `None` stays null."""
    errors: list[KafkaError] = []

    def on_delivery(error: KafkaError | None, _: Message) -> None:
        if error:
            errors.append(error)

    # Records that wait for metadata would be split into arbitrary batches.
    producer.list_topics(topic, timeout=60)
    for key, value in records:
        text = None if value is None else str(value)
        producer.produce(topic, text, key, on_delivery=on_delivery)
    if producer.flush(90) or errors:
        raise RuntimeError(f"cannot write to {topic}: {errors[:1]}")


def verify(destination: Milena, options: str = "") -> None:
    credentials = destination.directory / "link.properties"
    destination.run(f"mirror verify {LINK} --source-command-config {credentials} {options}")
    print("ok: verify finds equal batches", flush=True)


def check_password_is_not_stored(destination: Milena) -> None:
    files = (it for it in destination.directory.rglob("*") if it.is_file())
    secret = LINK_PASSWORD.encode()

    def has_secret(file: Path) -> bool:
        # Segments are preallocated, and hold little in these tests.
        with file.open("rb") as content:
            return secret in content.read(1 << 22)

    holders = [file.name for file in files if has_secret(file)]
    check("only the client properties hold the password", ["link.properties"], holders)
