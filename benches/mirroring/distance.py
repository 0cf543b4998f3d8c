"""How fast a link copies a backlog over a round trip of 80 ms, and what plain TCP carries there."""

import shutil
import socket
import sys
import time
from argparse import Namespace
from pathlib import Path

from mirror.brokers import Cluster, Kafka, Milena

from launcher import KAFKA_JVM, Process, free_port, until

from .long_link import FAR, NEAR, measure_streams
from .probes import LINK, RECORD_BYTES, TOPIC, create_topic, load, record_count

FILL_RATE = 500


def far_listener(source: Cluster, port: int) -> dict[str, str]:
    return {
        "listeners": f"{source.listeners(1, 'PLAINTEXT', 'CONTROLLER')},FAR://{NEAR}:{port}",
        "advertised.listeners": f"PLAINTEXT://{source.address()},FAR://{FAR}:{port}",
    }


def measure_copy(name: str, options: Namespace, source: Cluster, port: int) -> None:
    """Times the copy from its first records on, for one window or until nine tenths are there."""
    total = record_count(source)
    for connections in options.connections.split(","):
        directory = source.directory.with_name("destination")
        with Milena(options.binary, directory, 1, is_secure=False) as destination:
            choice = "" if connections == "default" else f"--connections {connections}"
            destination.start().run(f"mirror create {LINK} --from {FAR}:{port} {choice}")
            first = until("the copy begins", lambda: record_count(destination), pause=0.02)
            start, last = time.monotonic(), first
            while last < 0.9 * total and time.monotonic() < start + options.seconds:
                time.sleep(0.1)
                last = record_count(destination)
            seconds = time.monotonic() - start
        rate = (last - first) * RECORD_BYTES / seconds / 1e6
        print(f"80 ms, {name}, {connections} connections: {rate:.1f} MB/s for {seconds:.1f} s")
        shutil.rmtree(directory)


def has_address() -> bool:
    with socket.create_server((NEAR, 0)):
        return True


def fill(source: Cluster, megabytes: int) -> None:
    create_topic(source)
    with load(source, FILL_RATE):
        until(f"{TOPIC} is full", lambda: record_count(source) * RECORD_BYTES > megabytes * 1e6)


def measure_distance(options: Namespace, directory: Path) -> None:
    relay = Process([sys.executable, "-m", "mirroring.long_link"], directory / "relay.log")
    try:
        until("the device is up", has_address, 10)
        for count in (1, 4, 16):
            print(f"80 ms, {count} plain TCP streams: {measure_streams(count, 1.5):.1f} MB/s")
        if "milena" in options.sources:
            with Milena(options.binary, directory / "milena", 1, is_secure=False) as milena:
                port = free_port()
                fill(milena.start(far_listener(milena, port)), options.backlog)
                measure_copy("from Milena", options, milena, port)
            shutil.rmtree(milena.directory)
        if "kafka" in options.sources:
            measure_kafka(options, directory)
    finally:
        relay.kill()


def measure_kafka(options: Namespace, directory: Path) -> None:
    """Kafka's default send buffer of 100 KiB is all that a connection carries per round trip."""
    with Kafka(options.binary, directory / "kafka", 1, is_secure=False) as kafka:
        port = free_port()
        fill(kafka.start("4.4", far_listener(kafka, port), KAFKA_JVM), options.backlog)
        measure_copy("from Kafka", options, kafka, port)
        kafka.nodes[1].stop()
        kafka.nodes[1].command += ["--override", "socket.send.buffer.bytes=-1"]
        kafka.nodes[1].start()
        until("Kafka serves again", lambda: record_count(kafka))
        measure_copy("from Kafka with socket.send.buffer.bytes=-1", options, kafka, port)
