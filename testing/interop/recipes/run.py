"""Runs the programs of docs/recipes, each against a new node with faults, and checks the results.

usage: run.py [RECIPE...] [LANGUAGE...]

The suite `recipes` builds them, and sets MILENA_BIN, CLASSPATH, GO_PROGRAMS and RUST_PROGRAMS.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import milena_dev
import pages

TIMEOUT_SECONDS = 120
# The partitions of a killed member move after its session, which would last 45 seconds.
SETTINGS = {
    "group.consumer.min.session.timeout.ms": 10_000,
    "group.consumer.session.timeout.ms": 10_000,
    "group.initial.rebalance.delay.ms": 0,
}


@dataclass
class Program:
    """A running program, and the file that receives its standard output."""

    process: subprocess.Popen[bytes]
    output: Path

    def lines(self) -> list[str]:
        return self.output.read_text().splitlines()

    def wait_for(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if self.process.poll() is not None:
                sys.exit(f"failed: {self.process.args!r} has exited before {what}")
            if time.monotonic() > deadline:
                sys.exit(f"failed: {self.process.args!r} has timed out before {what}")
            time.sleep(0.3)

    def interrupt(self) -> None:
        self.process.send_signal(signal.SIGINT)
        # The JVM reports the signal even after an orderly shutdown.
        if (status := self.process.wait(TIMEOUT_SECONDS)) not in (0, 128 + signal.SIGINT):
            sys.exit(f"failed: {self.process.args!r} has exited with {status} after Ctrl-C")


@dataclass
class Trial:
    """One recipe in one language, with its node."""

    recipe: str
    language: str
    cluster: milena_dev.Cluster

    def command(self) -> list[str]:
        name = pages.program_name(self.recipe, self.language)
        match self.language:
            case "python":
                program = [sys.executable, str(pages.source_file(self.recipe, "python"))]
            case "java":
                program = ["java", "-XX:TieredStopAtLevel=1", name]
            case _:
                program = [f"{os.environ[f'{self.language.upper()}_PROGRAMS']}/{name}"]
        return [*program, self.cluster.bootstrap_servers]

    @contextmanager
    def start(self) -> Iterator[Program]:
        """Runs the program, and kills it at the end of the block."""
        with (
            tempfile.NamedTemporaryFile() as output,
            subprocess.Popen(self.command(), stdout=output) as process,
        ):
            try:
                yield Program(process, Path(output.name))
            finally:
                process.kill()

    def milena(self, arguments: str, data: bytes = b"") -> list[str]:
        command = [milena_dev.find_binary(), *arguments.split()]
        command += ["--bootstrap", self.cluster.bootstrap_servers]
        output = subprocess.check_output(command, input=data, timeout=TIMEOUT_SECONDS)
        return output.decode(errors="backslashreplace").splitlines()

    def greet(self, word: str, padding: int = 0) -> list[str]:
        """Produces 30 greetings with different keys, and returns their values."""
        values = sorted(f"{word} {number}{'.' * padding}" for number in range(30))
        lines = "".join(f"{key}:{value}\n" for key, value in enumerate(values))
        self.milena("topic produce greetings --key-delimiter :", lines.encode())
        return values

    def read(self, topic: str, options: str = "") -> list[str]:
        return sorted(self.milena(f"topic consume {topic} --exit {options}"))

    def expect(self, name: str, expected: object, actual: object) -> None:
        name = f"{self.recipe} in {self.language}: {name}"
        if expected != actual:
            sys.exit(f"failed: {name}\nexpected: {expected!r}\nactual:   {actual!r}")
        print(f"ok: {name}", flush=True)


def produce(trial: Trial) -> None:
    trial.milena("topic create greetings --partitions 3")
    lost = trial.cluster.add_fault("drop-response", api="Produce", topic="greetings", count=1)
    with trial.start() as program:
        status = program.process.wait(TIMEOUT_SECONDS)
        trial.expect("it survives a lost response", (0, 1), (status, lost.hits()))
        stored = trial.read("greetings", r"--format %s:%p:%o\n")
        position = next(it for it in stored if it.startswith("hello:")).split(":")[1:]
        expected = ["partition {}, offset {}".format(*position)]
        trial.expect("it prints where the first record is", expected, program.lines())
    values = sorted(["hello", *(f"hello {number}" for number in range(1, 11))])
    trial.expect("each record is stored once", values, trial.read("greetings"))

    trial.milena("topic create murmur2 --partitions 3")
    lines = "".join(f"user-{number}:x\n" for number in range(1, 11))
    trial.milena("topic produce murmur2 --key-delimiter :", lines.encode())
    expected, actual = (trial.read(it, r"--format %k:%p\n") for it in ("murmur2", "greetings"))
    trial.expect("keys are hashed with murmur2", expected, [it for it in actual if it[0] != ":"])

    trial.cluster.add_fault(
        "error", api="Produce", topic="greetings", partition=0, error="INVALID_RECORD"
    )
    with trial.start() as program:
        trial.expect("a rejected record fails it", 1, program.process.wait(TIMEOUT_SECONDS))


def consume(trial: Trial) -> None:
    trial.milena("topic create greetings --partitions 3")
    first = trial.greet("first")
    with trial.start() as program:
        program.wait_for("it has printed all records", lambda: len(program.lines()) >= len(first))
        program.interrupt()
        trial.expect("a new group starts at the beginning", first, sorted(program.lines()))

    # These do not fit into a pipe, so the program is killed while it waits in the middle of them.
    second = trial.greet("second", padding=10_000)
    with subprocess.Popen(trial.command(), stdout=subprocess.PIPE, text=True) as blocked:
        assert blocked.stdout is not None
        try:
            printed = [blocked.stdout.readline().rstrip("\n")]
        finally:
            blocked.kill()
        printed += blocked.stdout.read().splitlines()
    trial.expect("it is killed with records left", True, len(printed) < len(second))
    with trial.start() as program:
        program.wait_for(
            "it has printed what the killed member has not",
            lambda: set(second) <= {*printed, *program.lines()},
        )
        program.interrupt()
        repeated = set(first) & {*printed, *program.lines()}
    trial.expect("a kill skips nothing, and Ctrl-C repeats nothing", set(), repeated)


def exactly_once(trial: Trial) -> None:
    trial.milena("topic create greetings --partitions 3")
    trial.milena("topic create shouts --partitions 3")
    expected: list[str] = []

    def greet(word: str) -> None:
        expected.extend(it.upper() for it in trial.greet(word))

    def shouts() -> list[str]:
        return trial.read("shouts", "--committed")

    def expect_copies(program: Program, fault: milena_dev.Fault, name: str) -> None:
        program.wait_for("it has copied all records", lambda: set(shouts()) >= set(expected))
        trial.expect(name, (1, sorted(expected)), (fault.hits(), shouts()))

    def reject_offsets() -> milena_dev.Fault:
        error = "ILLEGAL_GENERATION"
        return trial.cluster.add_fault("error", api="TxnOffsetCommit", error=error, count=1)

    fault = reject_offsets()
    greet("first")
    with trial.start() as program:
        expect_copies(program, fault, "it rewinds after the group's first transaction aborts")
        fault = trial.cluster.add_fault("drop-response", api="EndTxn", count=1)
        greet("second")
        expect_copies(program, fault, "it repeats no commit whose response is lost")
        fault = reject_offsets()
        greet("third")
        expect_copies(program, fault, "it rewinds after a later transaction aborts")
        fault = trial.cluster.add_fault("disconnect", api="EndTxn")
        greet("fourth")
        program.wait_for("it has tried to commit", lambda: fault.hits() > 0)
    is_open = len(shouts()) < len(expected) and any(
        "FOURTH" in it for it in trial.read("shouts", "--uncommitted")
    )
    trial.expect("it is killed in a transaction", True, is_open)
    fault.remove()
    with trial.start() as program:
        program.wait_for("it has copied all records", lambda: set(shouts()) >= set(expected))
        program.interrupt()
    trial.expect("its successor writes each record once", sorted(expected), shouts())


def queue(trial: Trial) -> None:
    trial.milena("queue create jobs --group workers --backoff 1s")
    trial.milena("topic produce jobs", b"resize image 7\n\xff\nflaky\n")
    expected = ["resize image 7 (attempt 1)", "flaky (attempt 1)", "flaky (attempt 2)"]
    with trial.start() as program:
        program.wait_for("it has run all jobs", lambda: len(program.lines()) >= len(expected))
        program.wait_for("a job is a dead letter", lambda: bool(trial.read("dlq.jobs")))
        program.interrupt()
        trial.expect("only a released job runs again", expected, program.lines())
    trial.expect("a rejected job is a dead letter", [r"\xff"], trial.read("dlq.jobs"))
    left = trial.milena("queue purge jobs --group workers --dry-run")
    trial.expect("no job is left", ["0 jobs would be purged; nothing was changed"], left)


RECIPES = {"produce": produce, "consume": consume, "exactly-once": exactly_once, "queue": queue}


def main() -> None:
    names = sys.argv[1:]
    if set(names) - {*RECIPES, *pages.LANGUAGES}:
        sys.exit(__doc__)
    pages.check_pages()
    for recipe in [it for it in RECIPES if it in names] or RECIPES:
        for language in [it for it in pages.LANGUAGES if it in names] or pages.LANGUAGES:
            with milena_dev.start(settings=SETTINGS) as cluster:
                RECIPES[recipe](Trial(recipe, language, cluster))


if __name__ == "__main__":
    main()
