"""The CPU time of a request, in Milena and in Karapace with its broker."""

import argparse
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from .api import Api, Json, avro_schema
from .cluster import Cluster, has_karapace, running
from .table import print_header, print_row, summary

CONNECTIONS, SUBJECTS = 4, 40
FIELDS = [f"field_{number}" for number in range(9)]


class Load:
    """Requests for one registry. Each registration replaces the last of a record's ten fields."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.apis = [Api(cluster.urls[0]) for _ in range(CONNECTIONS)]
        self.sent = SUBJECTS
        self.ids = [self.apis[0].register(subject(n), schema(n)) for n in range(SUBJECTS)]

    def by_id(self, api: Api, number: int) -> None:
        api.get(f"/schemas/ids/{self.ids[number % SUBJECTS]}")

    def by_schema(self, api: Api, number: int) -> None:
        api.call("POST", f"/subjects/{subject(number)}", schema(number % SUBJECTS))

    def latest(self, api: Api, number: int) -> None:
        api.get(f"/subjects/{subject(number)}/versions/latest")

    def register(self, api: Api, number: int) -> None:
        api.register(subject(number), schema(number))

    def cpu_seconds(self) -> float:
        return sum(process.cpu_seconds() for process in self.cluster.processes)

    def microseconds_each(self, request: Callable[[Load, Api, int], None], count: int) -> float:
        numbers = range(self.sent, self.sent + count)
        self.sent += count

        def send(connection: int) -> None:
            for number in numbers[connection::CONNECTIONS]:
                request(self, self.apis[connection], number)

        before = self.cpu_seconds()
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(send, range(CONNECTIONS)))
        return (self.cpu_seconds() - before) / count * 1e6


def subject(number: int) -> str:
    return f"topic-{number % SUBJECTS}-value"


def schema(number: int) -> Json:
    return avro_schema(*FIELDS, f"extra_{number}")


def report(arguments: argparse.Namespace) -> None:
    requests = [
        ("Lookup by id", Load.by_id, 600),
        ("Lookup by schema", Load.by_schema, 600),
        ("Latest version", Load.latest, 600),
        ("Registration", Load.register, 120),
    ]
    servers = ["milena", "karapace"] if has_karapace() else ["milena"]
    with ExitStack() as stack:
        loads = [Load(stack.enter_context(running(arguments.binary, 1, it))) for it in servers]
        title = f"CPU of registry and broker, in µs per request, on {CONNECTIONS} connections"
        print_header(title, "Request", *map(str.title, servers))
        for name, request, count in requests:
            for load in loads:
                load.microseconds_each(request, count // 3)
            rounds = [
                [load.microseconds_each(request, count) for load in loads]
                for _ in range(arguments.rounds)
            ]
            print_row(name, *map(summary, zip(*rounds, strict=True)))
        before = [load.cpu_seconds() for load in loads]
        time.sleep(1)
        idle = [(load.cpu_seconds() - it) * 1e6 for load, it in zip(loads, before, strict=True)]
        print_row("An idle second", *(f"{it:,.0f}" for it in idle))
