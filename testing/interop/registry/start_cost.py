"""The start time and memory of a node, and of Karapace, with many schemas in `_schemas`."""

import argparse
import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from launcher import Process, until

from .api import Api, avro_schema
from .cluster import TOPIC, Cluster, end_offset, has_karapace, running
from .table import print_header, print_row, summary

VERSIONS = 10
FIELDS = [f"field_{number}" for number in range(9)]
KARAPACE_SECONDS = 60


def write_schemas(cluster: Cluster, count: int) -> None:
    """Writes records in Confluent's format: distinct schemas, ten for each subject."""
    lines = []
    for number in range(count):
        name = {"subject": f"topic-{number // VERSIONS}-value", "version": number % VERSIONS + 1}
        key = {"keytype": "SCHEMA", **name, "magic": 1}
        schema = avro_schema(*FIELDS, f"extra_{number}")
        value = {**name, "id": number + 1, **schema, "deleted": False}
        lines.append("|".join(json.dumps(it, separators=(",", ":")) for it in (key, value)))
    cluster.run(f"topic create {TOPIC} --partitions 1 --config cleanup.policy=compact")
    cluster.run(f"topic produce {TOPIC} --key-delimiter |", "\n".join(lines))


def serves_id(url: str, schema_id: int) -> Callable[[], bool]:
    api = Api(url)
    return lambda: api.request("GET", f"/schemas/ids/{schema_id}").status == 200


def memory_mib(process: Process) -> list[float]:
    return [process.resident_bytes() / 2**20, process.anonymous_bytes() / 2**20]


def measure_restart(cluster: Cluster, count: int, has_listener: bool) -> list[float]:
    """Returns the ms until Kafka clients and the registry are served, and the memory."""
    node, url = cluster.nodes[1], cluster.urls[0]
    node.stop()
    started_at = time.monotonic()
    node.start()

    def milliseconds_until(is_ready: Callable[[], object]) -> float:
        until("the node has started", is_ready, pause=0.002)
        return (time.monotonic() - started_at) * 1000

    conditions = [lambda: end_offset(node), *[serves_id(url, count)] * has_listener]
    with ThreadPoolExecutor() as pool:
        return [*pool.map(milliseconds_until, conditions), *memory_mib(node)]


def measure_karapace(cluster: Cluster, count: int) -> list[str]:
    started_at = time.monotonic()
    karapace = cluster.start_karapace()
    is_ready = serves_id(karapace.url, count)
    deadline = started_at + KARAPACE_SECONDS
    until("Karapace has started", lambda: time.monotonic() > deadline or is_ready())
    figures = [(time.monotonic() - started_at) * 1000, *memory_mib(karapace)]
    prefix = "over " if time.monotonic() > deadline else ""
    karapace.kill()
    return [f"{prefix}{figure:,.0f}" for figure in figures]


def report(arguments: argparse.Namespace) -> None:
    columns = ["Serves Kafka, ms", "Serves the last id, ms", "Resident MiB", "Anonymous MiB"]
    print_header("Start after a clean stop, with a warm page cache", "Schemas", "Server", *columns)
    for count in arguments.schemas or [10_000, 100_000]:
        with running(arguments.binary, 1, None) as cluster:
            write_schemas(cluster, count)
            for name, has_listener in [("Milena, listener off", False), ("Milena", True)]:
                if has_listener:
                    cluster.restart_with_listener(1)
                    until("the registry has started", serves_id(cluster.urls[0], count))
                runs = [
                    measure_restart(cluster, count, has_listener) for _ in range(arguments.rounds)
                ]
                cells = [summary(samples) for samples in zip(*runs, strict=True)]
                if not has_listener:
                    cells.insert(1, "")
                print_row(f"{count:,}", name, *cells)
            if has_karapace():
                print_row(f"{count:,}", "Karapace alone", "", *measure_karapace(cluster, count))
