"""Writes a row's profile as text files. All figures are per batch."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from .loads import Row
from .profile import Cost

# Entries with less than these per batch are left out.
MIN_INSTRUCTIONS = 3
MIN_EVENTS = 0.005
CALLER_DEPTH = 7
COLUMNS = "  instr. atomics   calls"
SOURCE_PREFIX = re.compile(r".*/(registry/src/[^/]+|library)/")


def write_listings(directory: Path, row: Row) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    listings = {
        "functions": list_functions(row),
        "calls": list_calls(row),
        "lines": list_lines(row),
        "atomics": list_origins(row, "atomics"),
        "allocations": list_origins(row, "allocations"),
        "system-calls": list_system_calls(row),
    }
    head = f"{row.name}, per batch; {row.batches // row.requests} in a request"
    for name, lines in listings.items():
        (directory / f"{row.name}.{name}.txt").write_text("\n".join([head, *lines, ""]))
    for node, dump in enumerate(row.profile.dumps, 1):
        (directory / f"{row.name}.node-{node}.callgrind").write_text(dump)


def list_functions(row: Row) -> Iterator[str]:
    yield f"{'own':>16}{'with callees':>24}\n{COLUMNS[:16]:24}{COLUMNS}"
    for function, cost in ranked(row, row.profile.own):
        yield f"{cells(row, cost)}{cells(row, inclusive(row, function))}  {function}"


def list_calls(row: Row) -> Iterator[str]:
    yield f"{COLUMNS}  with callees: < caller, * function, > callee"
    callers = row.profile.callers
    for function, cost in ranked(row, {it: inclusive(row, it) for it in row.profile.own}):
        callees = {callee: by[function] for callee, by in callers.items() if function in by}
        yield ""
        yield from (f"{cells(row, it)}  < {name}" for name, it in ranked(row, callers[function]))
        yield f"{cells(row, cost)}  * {function}"
        yield from (f"{cells(row, it)}  > {name}" for name, it in ranked(row, callees))


def list_lines(row: Row) -> Iterator[str]:
    yield COLUMNS[:16]
    for function, cost in ranked(row, row.profile.own):
        yield f"\n{cells(row, cost)}{function}"
        for line, part in ranked(row, row.profile.lines[function]):
            yield f"{cells(row, part)}  {SOURCE_PREFIX.sub('', line)}"


def list_system_calls(row: Row) -> Iterator[str]:
    for name, count in row.profile.system_calls.most_common():
        yield f"{count / row.batches:8.3f}  {name}"
    yield from list_origins(row, "system_calls")


def list_origins(row: Row, metric: str) -> Iterator[str]:
    def tree(counts: Mapping[str, float], depth: int) -> Iterator[str]:
        for function, count in sorted(counts.items(), key=lambda it: -it[1]):
            if count >= MIN_EVENTS * row.batches:
                yield f"{count / row.batches:8.3f}  {'  < ' * depth}{function}"
                if depth < CALLER_DEPTH and not function.lstrip("<").startswith("milena"):
                    shares = row.profile.caller_shares(function, metric)
                    yield from tree({name: it * count for name, it in shares.items()}, depth + 1)

    yield "\nBy function. The shares of callers (<) are estimates."
    yield from tree(row.profile.by_function(metric), 0)


def inclusive(row: Row, function: str) -> Cost:
    total = Cost()
    for caller, cost in row.profile.callers[function].items():
        total.add(Cost(calls=cost.calls) if caller == function else cost)
    return total


def ranked(row: Row, costs: Mapping[str, Cost]) -> Iterator[tuple[str, Cost]]:
    for name, cost in sorted(costs.items(), key=lambda it: -it[1].instructions):
        if max(cost.instructions / MIN_INSTRUCTIONS, cost.atomics / MIN_EVENTS) >= row.batches:
            yield name, cost


def cells(row: Row, cost: Cost) -> str:
    events = (f"{it / row.batches:8.2f}" if it else " " * 8 for it in (cost.atomics, cost.calls))
    return f"{cost.instructions / row.batches:8.0f}{''.join(events)}"
