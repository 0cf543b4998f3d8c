"""Measures rows on running brokers, and prints each as soon as it is known."""

import argparse
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from . import idle, large_batches, late_reads, replicated
from .setup import Cluster, Setup
from .table import Table

ROWS: dict[str, Callable[[Setup, str], None]] = {
    "A": replicated.measure,
    "D": large_batches.measure,
    "C": late_reads.measure,
    "G": idle.measure,
}


def measure(options: argparse.Namespace, table: Table) -> int:
    setup = Setup(options.milena, options.jars, options.data, options.cluster, options.floor, table)
    status = 0
    for row in (it for it in ROWS if it in options.rows):
        try:
            ROWS[row](setup, row)
        except Exception:
            traceback.print_exc()
            table.fail(row)
            status = 1
        finally:
            setup.stop_programs()
        print(table.markdown(row), flush=True)
    return status


def main() -> int:
    parser = argparse.ArgumentParser(prog="workloads", description=__doc__)
    parser.add_argument("action", choices=["measure", "print"])
    parser.add_argument("--rows", default="ACDG", help="the letters of the rows")
    parser.add_argument("--results", type=Path, required=True, help="a JSON file to add to")
    parser.add_argument("--milena", help="the binary")
    parser.add_argument("--jars", help="the directory of Apache Kafka's jars")
    parser.add_argument("--data", type=Path, help="a directory for temporary files")
    parser.add_argument("--floor", action="store_true", help="measure the floors too")
    parser.add_argument(
        "--cluster", type=Cluster.parse, action="append", default=[], metavar="NAME,ADDRESS,PID..."
    )
    options = parser.parse_args()
    table = Table(options.results)
    if options.action == "measure":
        return measure(options, table)
    print(table.markdown())
    return 0


if __name__ == "__main__":
    sys.exit(main())
