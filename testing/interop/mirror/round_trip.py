"""Moves a Kafka Streams application between two clusters of Milena, there and back twice.

It uses exactly-once, a repartition topic and a changelog, and has only the ACLs that it needs,
which are granted once, in the first cluster. The `mirror` commands are those of the manual.
"""

import argparse
import contextlib
import subprocess
from collections.abc import Iterator
from itertools import zip_longest

from launcher import check, scratch_directory, until, write_properties

from .applications import AUDIT_PREFIX, PARTITIONS, STREAMS_OUTPUT, java_program, streams_output
from .brokers import Milena
from .protocol import EARLIEST
from .source import LINK_PASSWORD, LINK_USER

INPUT = "java"
APPLICATION = "streams"
REPARTITION = f"{APPLICATION}-counts-repartition"
# One of them loses its permission before each switch.
READERS = ["ann", "ben", "cleo", "dan"]
RECORDS_PER_WRITE = 500


def link_name(source: Milena) -> str:
    return source.directory.name


def admit_link(source: Milena, destination: Milena) -> None:
    """Adds the link's user with the documented permissions, and stores its credentials."""
    source.run(f"user add {LINK_USER} --password-file -", LINK_PASSWORD)
    source.run(f"acl add {LINK_USER} read describe-configs --topic *")
    source.run(f"acl add {LINK_USER} describe --group *")
    source.run(f"acl add {LINK_USER} describe describe-configs alter --cluster")
    properties = {
        "bootstrap.servers": source.address("SECURE"),
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": source.certificate,
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": LINK_USER,
        "sasl.password": LINK_PASSWORD,
    }
    write_properties(destination.directory / f"{link_name(source)}.properties", properties)


def link_from(source: Milena) -> str:
    name = link_name(source)
    return f"{name} --from {source.address('SECURE')} --source-config {name}.properties"


def acls(cluster: Milena) -> list[str]:
    return sorted(map(str, cluster.query("acl list")))


class RoundTrip:
    def __init__(self, home: Milena, standby: Milena) -> None:
        self.home, self.standby, self.count = home, standby, 0

    def set_up(self) -> None:
        admit_link(self.home, self.standby)
        admit_link(self.standby, self.home)
        for topic in (INPUT, STREAMS_OUTPUT):
            self.home.run(f"topic create {topic} --partitions {PARTITIONS}")
        internal = f"--prefixed --topic {APPLICATION}- --txn {APPLICATION}-"
        for acl in (
            f"ANONYMOUS read --topic {INPUT} --group {APPLICATION}",
            f"ANONYMOUS read write --topic {STREAMS_OUTPUT}",
            f"ANONYMOUS all {internal}",
            f"ANONYMOUS describe --prefixed --group {AUDIT_PREFIX}",
            *(f"{reader} read --topic {STREAMS_OUTPUT}" for reader in READERS),
        ):
            self.home.run(f"acl add {acl}")
        print(self.standby.run(f"mirror create {link_from(self.home)} --acls --quotas"))

    def write(self) -> None:
        """Numbers with the same last digit share a partition, so only one output is correct."""
        numbers = range(self.count, self.count + RECORDS_PER_WRITE)
        lines = "".join(f"key-{number % 10}:{number}\n" for number in numbers)
        self.home.run(f"topic produce {INPUT} --key-delimiter :", lines)
        self.count = numbers.stop

    @contextlib.contextmanager
    def application(self) -> Iterator[None]:
        directory = self.home.directory.parent
        command = java_program("streams", self.home.address(), str(directory / "state"))
        guarded = ["setpriv", "--pdeathsig", "KILL", *command]
        with (directory / "streams.log").open("ab") as log:
            program = subprocess.Popen(guarded, stdin=subprocess.PIPE, stdout=log, stderr=log)
        try:
            yield
            program.communicate(timeout=120)
            check("Streams stops without an error", 0, program.returncode)
        finally:
            program.kill()

    def check_output(self, cluster: Milena) -> None:
        """The output must equal that of an application that has never moved."""
        name = link_name(cluster)
        last = set(range(self.count - 10, self.count))
        until(
            f"{name} has the last results",
            lambda: last <= {number for *_, number in streams_output(cluster)},
            seconds=180,
            pause=0.5,
        )
        expected = sorted((str(it % 10), it // 10 + 1, it) for it in range(self.count))
        found = sorted(streams_output(cluster), key=lambda result: result[0])
        wrong = [pair for pair in zip_longest(expected, found) if pair[0] != pair[1]]
        check(f"{name} has each of {self.count} results once and in order", [], wrong[:5])

    def purge_while_standby_restarts(self) -> None:
        self.standby.kill()
        partitions = list(range(PARTITIONS))
        with contextlib.closing(self.home.connect()) as connection:
            copied = connection.offsets(REPARTITION, partitions)

            def is_purged() -> bool:
                # Streams purges only after a commit.
                self.write()
                starts = connection.offsets(REPARTITION, partitions, EARLIEST)
                return any(starts[it] > copied[it] for it in partitions)

            until("Streams purges records that are not copied", is_purged, pause=1)
        self.standby.nodes[1].start()
        self.standby.wait_for_broker(1)

    def wait_for_standby(self) -> None:
        self.standby.run(f"mirror status {link_name(self.home)} --wait --timeout 2m")

    def work(self) -> None:
        """Runs the application, and stops it in the middle of its input."""
        with self.application():
            self.write()
            self.check_output(self.home)
            topics = "topic list"
            until("the internal topics are copied", lambda: REPARTITION in self.standby.run(topics))
            self.wait_for_standby()
            self.purge_while_standby_restarts()
            self.wait_for_standby()
            self.write()
        self.write()

    def switch(self, revoked: str) -> None:
        old, new = self.home, self.standby
        old.run(f"acl remove {revoked} read --topic {STREAMS_OUTPUT} --yes")
        granted = acls(old)
        print(new.run(f"mirror promote {link_name(old)} --yes"))
        check(f"the ACLs have moved, without that of {revoked}", granted, acls(new))
        print(old.run(f"mirror reverse {link_from(new)} --yes"))
        self.home, self.standby = new, old
        self.wait_for_standby()
        new.run(f"mirror delete {link_name(old)} --yes")

    def finish(self) -> None:
        with self.application():
            self.check_output(self.home)
        self.check_output(self.standby)
        for cluster in (self.home, self.standby):
            granted = [it for it in READERS if f"User:{it}" in str(acls(cluster))]
            check(f"{link_name(cluster)} has no revoked permission", [], granted)
        name = link_name(self.home)
        credentials = self.standby.directory / f"{name}.properties"
        print(self.standby.run(f"mirror verify {name} --source-command-config {credentials}"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the milena binary")
    binary = parser.parse_args().binary
    with (
        scratch_directory() as directory,
        Milena(binary, directory / "east", size=1, is_secure=True) as east,
        Milena(binary, directory / "west", size=1, is_secure=True) as west,
    ):
        trip = RoundTrip(east.start(), west.start())
        trip.set_up()
        for reader in READERS:
            trip.work()
            trip.switch(revoked=reader)
        trip.finish()


if __name__ == "__main__":
    main()
