"""Counts the instructions, atomic operations, allocations and system calls of requests.

It fails if a count exceeds its budget in benches/counts/budgets.json.
"""

import argparse
import json
import shutil
import signal
import sys
from pathlib import Path

from . import report
from .budgets import update_budgets, violations
from .listings import write_listings
from .loads import LOADS, measure


def main() -> None:
    options = parse_options()
    # Exiting by an exception deletes the nodes' data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    rows = []
    for name in options.loads or LOADS:
        print(f"counting {name}", file=sys.stderr)
        for row in measure(options.milena, LOADS[name]):
            rows.append(row)
            if options.profiles:
                write_listings(options.profiles, row)
    if options.update_budgets:
        update_budgets(rows)
    if options.json:
        print(json.dumps({row.name: report.as_json(row) for row in rows}, indent=2))
    else:
        print(*map(report.purposes_table, rows), report.totals_table(rows), sep="\n\n")
    if not options.no_check and (failures := [it for row in rows for it in violations(row)]):
        sys.exit("\n".join(f"failed: {failure}" for failure in failures))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="counts.sh", description=__doc__)
    add = parser.add_argument
    add("loads", nargs="*", metavar="LOAD", help=f"{', '.join(LOADS)} (default: all)")
    add("--milena", required=True, help=argparse.SUPPRESS)
    add("--json", action="store_true", help="print JSON instead of tables")
    add("--profiles", type=Path, metavar="DIRECTORY", help="write costs by function and by line")
    add("--update-budgets", action="store_true", help="set the budgets to the counts plus 5 %%")
    add("--no-check", action="store_true", help="succeed even if a budget is exceeded")
    options = parser.parse_intermixed_args()
    for name in options.loads:
        if name not in LOADS:
            parser.error(f"there is no load {name}; choose from {', '.join(LOADS)}")
    for program in (options.milena, "valgrind", "cc", "lz4"):
        if not shutil.which(program):
            parser.error(f"cannot find the program {program}")
    return options


if __name__ == "__main__":
    main()
