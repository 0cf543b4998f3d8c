"""The time from a commit at a loaded source until the destination returns that offset."""

import contextlib
from argparse import Namespace
from functools import partial
from pathlib import Path

from mirror.brokers import Milena

from launcher import until

from .probes import TOPIC, create_link, create_topic, format_delays, load, measure_delays

GROUP = "readers"


def measure_offsets(options: Namespace, directory: Path) -> None:
    rate = max(1, options.rate // 5)
    with (
        Milena(options.binary, directory / "source", 1, is_secure=False) as source,
        Milena(options.binary, directory / "destination", 1, is_secure=False) as destination,
    ):
        create_topic(source.start())
        create_link(destination.start(), source.address())
        with (
            contextlib.closing(source.connect()) as writer,
            contextlib.closing(destination.connect()) as reader,
            load(source, rate),
        ):
            for connection in (writer, reader):
                until("the group has a coordinator", partial(connection.has_coordinator, GROUP))
            until("the source takes a commit", lambda: writer.commit(GROUP, TOPIC, 0))

            def commit(_: int) -> tuple[int, int]:
                end = writer.offsets(TOPIC, [0])[0]
                if not writer.commit(GROUP, TOPIC, end):
                    raise RuntimeError("the source has rejected a commit")
                return 0, end

            delays = measure_delays(
                options.seconds, commit, lambda _: {0: reader.committed(GROUP, TOPIC)}
            )
    print(f"group offsets at {rate} MB/s: {format_delays(delays)}")
