"""Measures loads that run at once, and loads on a cloud volume, beside Apache Kafka.

It prints each row of the table when it is done, and its progress on standard error. The status is
1 if a row has failed or a budget is exceeded. A missed goal is only a result.
"""

import argparse
import math
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from typing import NoReturn

from disk_waits.clusters import Kafka
from workloads.setup import progress
from workloads.table import format_value

from . import budgets
from .clusters import Cluster, Options, UnsupportedError, running
from .java_loads import install_driver
from .meter import Trial, Values
from .report import BROKERS, Report
from .rows import ROWS, Row

DEFAULTS = {
    "scale": 1,
    "time": 1,
    "slow_partitions": 2000,
    "mixed_rate": 0.25,
    "rate": 1,
    "workers": 0,
}
ROW_TIMEOUT_SECONDS = 600


class Run:
    def __init__(self, arguments: argparse.Namespace, options: Options, report: Report) -> None:
        self.arguments, self.options, self.report = arguments, options, report
        self.problems: list[str] = []

    def measure_all(self) -> None:
        print(self.report.header(), flush=True)
        # Milena is last, so that each of its rows completes a row of the table.
        brokers = [it for it in reversed(BROKERS) if it in self.arguments.brokers]
        for _, group in groupby(self.arguments.rows, lambda row: row.topology):
            rows = list(group)
            for broker in brokers:
                left = [it for it in rows if it.has_kafka or broker != "kafka"]
                while left:
                    self.measure_on_one_cluster(broker, left, broker == brokers[-1])

    def measure_on_one_cluster(self, broker: str, left: list[Row], prints: bool) -> None:
        """Removes rows from `left`, until one fails. The next gets a new cluster."""
        row, began_at = left.pop(0), time.monotonic()
        try:
            with running(self.options, row.topology, broker) as cluster:
                while True:
                    self.record(row, broker, self.measure(row, cluster))
                    progress(f"{broker}: {row.name} took {time.monotonic() - began_at:.0f} s")
                    self.publish(row, prints)
                    if not left:
                        return
                    row, began_at = left.pop(0), time.monotonic()
        # The launcher reports failures with `sys.exit`.
        except (Exception, SystemExit) as error:
            traceback.print_exc()
            reason = f"failed: {str(error).removeprefix('failed: ')}".splitlines()[0]
            self.report.notes.setdefault(row.name, {})[broker] = reason
            self.problems.append(f"{row.name} on {broker} has {reason}")
            self.publish(row, prints)

    def measure(self, row: Row, cluster: Cluster) -> Values | UnsupportedError:
        cluster.note(row.title)
        with ExitStack() as cleanup:
            cleanup.callback(signal.alarm, 0)
            signal.alarm(round(ROW_TIMEOUT_SECONDS * max(self.options.time, 1)))
            trial = Trial(cleanup, cluster)
            try:
                values = row.measure(trial)
            except UnsupportedError as error:
                return error
            trial.stop_loads()
            return {metric: it for metric, it in values.items() if not math.isnan(it)}

    def record(self, row: Row, broker: str, values: Values | UnsupportedError) -> None:
        if isinstance(values, UnsupportedError):
            self.report.notes.setdefault(row.name, {})[broker] = f"skipped: {values}"
            return
        self.report.values.setdefault(row.name, {})[broker] = values
        progress(f"{broker}: " + "; ".join(f"{k} {format_value(it)}" for k, it in values.items()))
        if broker == "milena" and self.arguments.update_budgets:
            budgets.update_budgets(row.name, values)
        elif broker == "milena" and self.report.settings == DEFAULTS and self.arguments.check:
            self.problems += budgets.violations(row.name, values)

    def publish(self, row: Row, prints: bool) -> None:
        if self.arguments.json:
            self.report.save(self.arguments.json)
        if prints:
            print(*self.report.lines(row), sep="\n", flush=True)


def main() -> int:
    arguments, report = parse_arguments()
    # Disks must be unmounted, also when the run is terminated.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("failed: the row has timed out"))
    with tempfile.TemporaryDirectory(prefix="together-") as classes:
        Kafka.install(arguments.jars, Path(classes))
        install_driver(arguments.jars, Path(classes))
        binaries = {"milena": arguments.milena, "baseline": arguments.baseline}
        settings = {name: getattr(arguments, name) for name in DEFAULTS}
        options = Options(
            binaries, arguments.jars, Path(classes), profiles=arguments.profile, **settings
        )
        run = Run(arguments, options, report)
        try:
            run.measure_all()
        except KeyboardInterrupt:
            return 130
    for problem in run.problems:
        print(problem, file=sys.stderr)
    return 1 if run.problems else 0


def positive(text: str) -> float:
    if not 0 < float(text) < 1e6:
        raise argparse.ArgumentTypeError("write a number above 0 and below 1000000")
    return float(text)


def create_parser() -> argparse.ArgumentParser:
    listed = "\n".join(f"  {it.name:13}{'*' if it.scales else ' '} {it.title}" for it in ROWS)
    parser = argparse.ArgumentParser(
        prog="together.sh",
        description=__doc__,
        epilog=f"rows (* runs by default with --scale):\n{listed}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help="the rows to measure (default: all)")
    add("--except", dest="left_out", nargs="+", default=[], metavar="ROW", help="leave these out")
    add("--milena", required=True, help=argparse.SUPPRESS)
    add("--jars", required=True, type=Path, help=argparse.SUPPRESS)
    add("--baseline", metavar="BINARY", help="another binary of Milena (default: $BASELINE)")
    add("--brokers", default="milena,kafka", help="any of milena,kafka,baseline (%(default)s)")
    add("--scale", type=positive, metavar="FACTOR", help="multiplies the topics and groups")
    add("--time", type=positive, metavar="FACTOR", help="multiplies the windows and warm-ups")
    add("--mixed-rate", type=positive, metavar="FACTOR", help="of the mixed load (default: 0.25)")
    add("--rate", type=positive, metavar="FACTOR", help="of the OpenMessaging rows and of cores")
    add("--workers", type=int, metavar="COUNT", help="Milena's runtime threads in all rows")
    add("--slow-partitions", type=int, metavar="COUNT", help="at any scale (default: 2000)")
    add("--json", type=Path, metavar="FILE", help="also write the results there, after each row")
    add("--reuse", type=Path, metavar="FILE", help="take the other brokers from such a file")
    add("--profile", action="store_true", help="divide Milena's CPU time by purpose, with perf")
    add("--update-budgets", action="store_true", help="set the budgets to the counts plus 25 %%")
    add("--budgets-from", type=Path, metavar="FILE", help="the same from --json, and exit")
    add("--no-check", dest="check", action="store_false", help="ignore the budgets")
    parser.set_defaults(**DEFAULTS)
    return parser


def adopt_budgets(parser: argparse.ArgumentParser, file: Path) -> NoReturn:
    report = Report(dict(DEFAULTS), [])
    try:
        report.reuse(file)
    except (OSError, ValueError, KeyError) as error:
        parser.error(f"cannot take budgets from {file}: {error}")
    for row, brokers in report.values.items():
        budgets.update_budgets(row, brokers.get("milena", {}))
    parser.exit()


def parse_arguments() -> tuple[argparse.Namespace, Report]:
    parser = create_parser()
    arguments = parser.parse_intermixed_args()
    names, arguments.brokers = arguments.rows, arguments.brokers.split(",")
    if arguments.budgets_from:
        adopt_budgets(parser, arguments.budgets_from)
    named = names + arguments.left_out
    for given, known in ((named, [it.name for it in ROWS]), (arguments.brokers, BROKERS)):
        if unknown := set(given) - set(known):
            parser.error(f"there is no {min(unknown)!r}; choose from {', '.join(known)}")
    by_default = [it for it in ROWS if it.scales or arguments.scale <= 1]
    selected = [it for it in ROWS if it.name in names] or by_default
    arguments.rows = [it for it in selected if it.name not in arguments.left_out]
    if arguments.slow_partitions < 1:
        parser.error("--slow-partitions must be at least 1")
    if arguments.workers < 0:
        parser.error("--workers must not be negative")
    if "baseline" in arguments.brokers and not shutil.which(arguments.baseline or ""):
        parser.error("the broker baseline needs a binary; set BASELINE")
    if not shutil.which(arguments.milena):
        parser.error(f"there is no binary {arguments.milena}; build it, or set MILENA")
    counts = any(it.name in ("cores", "spread") for it in arguments.rows)
    if (arguments.profile or counts) and not shutil.which("perf"):
        parser.error(
            "--profile and the rows cores and spread need perf; on Debian, install linux-perf"
        )
    if arguments.json and not arguments.json.parent.is_dir():
        parser.error(f"there is no directory {arguments.json.parent}")
    if os.geteuid() != 0:
        parser.error("it needs root, for loop devices and mounts")
    report = Report({name: getattr(arguments, name) for name in DEFAULTS}, arguments.brokers)
    if arguments.update_budgets and report.settings != DEFAULTS:
        parser.error("the budgets are for the default sizes, rates and times")
    if arguments.reuse:
        try:
            report.reuse(arguments.reuse)
        except (OSError, ValueError, KeyError) as error:
            parser.error(f"cannot reuse {arguments.reuse}: {error}")
    return arguments, report


if __name__ == "__main__":
    sys.exit(main())
