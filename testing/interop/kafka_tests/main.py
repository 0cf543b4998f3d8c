"""Runs Apache Kafka's own tests. A method that has run against the same binary is not repeated."""

import argparse
import hashlib
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import verdict
from .build import Build, list_tests, prepare
from .jars import MODULES
from .results import Results, Test
from .schedule import Schedule
from .worker import Worker


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    add = parser.add_argument
    add("binary", type=lambda path: Path(path).resolve())
    add("patterns", nargs="*", help=f"CLASS, CLASS#METHOD, or {', '.join(MODULES)}; may contain *")
    add("--gate", action="store_true", help="select the tests in gate.txt")
    add("--failed", action="store_true", help="repeat only the unexplained failures")
    add("--again", action="store_true", help="also repeat the methods that have a result")
    add("--control", action="store_true", help="run the selection on Kafka instead")
    add("--list", action="store_true", help="print the selection, and run nothing")
    add("--report", action="store_true", help="print the stored results, and run nothing")
    add("--retries", type=int, default=0, help="how often to repeat unexplained failures")
    add("--jobs", type=int, default=8, help="how many JVMs run side by side")
    add("--results", type=Path, default=Path("target/kafka-tests"), help="where results are kept")
    return parser.parse_intermixed_args()


def main() -> bool:
    options = parse_options()
    catalog = [Test(module, *name.split("#")) for module in MODULES for name in list_tests(module)]
    checksum = hashlib.sha256(options.binary.read_bytes()).hexdigest()[:12]
    ours = Results(options.results / "milena", checksum)
    control = Results(options.results / "kafka", "kafka")
    results = control if options.control else ours
    tests = select(catalog, options)
    if options.failed:
        tests = select_failed(tests, ours)
    if options.list:
        print(*(f"{test.module} {test}" for test in tests), sep="\n")
        return True
    if not options.report:
        repeats = options.again or (options.failed and not options.control)
        due = [test for test in tests if repeats or not results.is_current(test)]
        run(due, results, options)
        for _ in range(options.retries):
            due = select_failed(tests, results)
            print(f"Repeating {len(due)} methods:", *due)
            run(due, results, options)
    cases = {test: results.load(test) for test in tests}
    stale = [] if options.control else verdict.find_stale(catalog, cases)
    for pattern in stale:
        print(f"STALE {pattern}: no such failure occurs. Remove it from differences.toml.")
    return verdict.report(cases, results, control) and not stale


def select(catalog: list[Test], options: argparse.Namespace) -> list[Test]:
    patterns = list(options.patterns)
    if options.gate:
        lines = Path(__file__).with_name("gate.txt").read_text().splitlines()
        patterns += [line for line in lines if line and not line.startswith("#")]
    for pattern in patterns:
        if not any(test.matches([pattern]) for test in catalog):
            sys.exit(f"No test matches {pattern}. --list prints the names.")
    runnable = [test for test in catalog if not test.matches(verdict.LEFT_OUT)]
    return [test for test in runnable if not patterns or test.matches(patterns)]


def select_failed(tests: list[Test], results: Results) -> list[Test]:
    return [test for test in tests if verdict.find_unexplained(test, results.load(test))]


def run(tests: list[Test], results: Results, options: argparse.Namespace) -> None:
    builds = {test.module: prepare(MODULES[test.module][1]) for test in tests}
    results.directory.mkdir(parents=True, exist_ok=True)
    schedule = Schedule(tests)
    binary = None if options.control else options.binary
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(lambda _: drain(schedule, builds, binary, results), range(options.jobs)))


def drain(
    schedule: Schedule, builds: dict[str, Build], binary: Path | None, results: Results
) -> None:
    """Runs batches until none is due, in as few JVMs as possible."""
    worker: Worker | None = None
    batch = schedule.take(None)
    while batch:
        build = builds[batch[0].module]
        if worker and not worker.can_run(build, batch[0]):
            worker.close()
        if not worker or worker.process.poll() is not None:
            worker = Worker(build, binary, results.directory / "jvm.log")
        finished = worker.run(batch)
        for test, cases in finished.items():
            results.store(test, cases)
            kinds = " ".join(verdict.classify(test, case) for case in cases)
            seconds = sum(case.seconds for case in cases)
            sys.stdout.write(f"{test.module} {test} ({seconds:.0f} s): {kinds}\n")
        batch = [test for test in batch if test not in finished] or schedule.take(batch[0].module)
    if worker:
        worker.close()


if __name__ == "__main__":
    # Ends at once, so that interrupted cases are not stored as failures.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    sys.exit(0 if main() else 1)
