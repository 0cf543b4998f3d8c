"""Compares `milena topic consume --decode` with the official Avro and Protobuf libraries.

Usage: formats.py BOOTSTRAP MILENA [SEED [SCHEMAS]]

With a node's HTTP URL in MILENA_CONSOLE, the libraries also read what its console encodes.
"""

import base64
import datetime
import decimal
import json
import math
import os
import struct
import subprocess
import sys
import uuid
import warnings
from random import Random

from confluent_kafka import Producer

import avro_cases
import protobuf_cases
from check import same
from console_resend import resend
from format_case import Branch, Case

BOOTSTRAP, MILENA = sys.argv[1:3]
SEED = int(sys.argv[3]) if len(sys.argv) > 3 else 1
SCHEMAS = int(sys.argv[4]) if len(sys.argv) > 4 else 150
CONSOLE = os.environ.get("MILENA_CONSOLE", "")
VALUES = 10
# Every third value is resent.
RESEND_STEP = 3
# The documented reason why the console offers only the stored bytes.
NOT_ENCODED = "is missing"
END = "<end of value>"
NOT_FINITE = {"inf": "Infinity", "-inf": "-Infinity", "nan": "NaN"}


def milena(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([MILENA, *arguments, "-b", BOOTSTRAP], capture_output=True, check=True)


def is_same_float(expected: float, actual: object) -> bool:
    if not math.isfinite(expected):
        return actual == NOT_FINITE[str(expected)]
    if isinstance(actual, bool) or not isinstance(actual, int | float):
        return False
    # A 32-bit float has several short spellings.
    is_short = float(f"{actual:.9g}") == actual
    return expected == actual or (
        is_short and struct.pack("f", expected) == struct.pack("f", actual)
    )


def matches(expected: object, actual: object) -> bool:
    """Whether JSON has the value that a library read, in the form that the manual describes."""
    match expected, actual:
        case Branch(name, value), _:
            return matches({name: value}, actual) or matches(value, actual)
        case dict() as wanted, dict() as found:
            is_complete = wanted.keys() == found.keys()
            return is_complete and all(matches(wanted[key], found[key]) for key in wanted)
        case list() as items, list() as others:
            return len(items) == len(others) and all(map(matches, items, others, strict=True))
        case float() as number, _:
            return is_same_float(number, actual)
        case int(), float():
            return not isinstance(expected, bool) and expected == actual
        case str(), int():
            # ProtoJSON quotes 64-bit integers.
            return expected == str(actual)
        case bytes() as data, str():
            return base64.b64encode(data).decode() == actual
        case decimal.Decimal(), str():
            return f"{expected:f}" == actual
        case uuid.UUID(), str():
            return str(expected) == actual
        case (datetime.date() | datetime.time()) as time, str() as text:
            return type(time).fromisoformat(text) == time
        case _:
            return type(expected) is type(actual) and expected == actual


def unique_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    if len(dict(pairs)) != len(pairs):
        raise ValueError("a key is repeated")
    return dict(pairs)


class Registry:
    """Writes `_schemas` as Confluent's registry does."""

    def __init__(self, producer: Producer) -> None:
        self.producer = producer
        self.last_id = 0

    def register(self, case: Case) -> int:
        # Subjects have the same names in every context.
        context = f":.case{self.last_id}:"
        references: list[dict[str, object]] = []
        for name, text in case.texts:
            self.last_id += 1
            key = {"keytype": "SCHEMA", "subject": context + name, "version": 1, "magic": 1}
            value = {"id": self.last_id, "schemaType": case.kind, "schema": text}
            self.producer.produce(
                "_schemas", json.dumps({**value, "references": references}), json.dumps(key)
            )
            references.append({"name": name, "subject": name, "version": 1})
        return self.last_id


def compare(registry: Registry, name: str, cases: list[Case]) -> None:
    topic = f"{name}-{SEED}"
    milena("topic", "create", topic, "--partitions", "1")
    written = []
    for case in cases:
        prefix = b"\0" + registry.register(case).to_bytes(4)
        for data, expected in case.values:
            registry.producer.produce(topic, prefix + data)
            written.append((case, data, expected))
    same(f"{name}: all records are produced", 0, registry.producer.flush(30))
    output = milena("topic", "consume", topic, "--exit", "--decode", "--format", f"%s{END}")
    rejections = [line for line in output.stderr.splitlines() if b"value:" in line]
    same(f"{name}: no record is rejected", [], rejections)
    lines = output.stdout.decode().split(END)[:-1]
    for (case, data, expected), line in zip(written, lines, strict=True):
        if not matches(expected, json.loads(line, object_pairs_hook=unique_keys)):
            texts = "\n\n".join(text for _, text in case.texts)
            sys.exit(f"failed: {name}\n{texts}\n{data.hex()}\nexpected: {expected}\nactual: {line}")
    print(f"ok: {name}: {len(written)} values of {len(cases)} schemas are the same", flush=True)
    if CONSOLE:
        compare_encoded(
            topic, [(it[0], it[2], line) for it, line in zip(written, lines, strict=True)]
        )


def compare_encoded(topic: str, records: list[tuple[Case, object, str]]) -> None:
    """The library must read the JSON of each record from the bytes that the console encodes."""
    count = 0
    for offset, (case, original, line) in list(enumerate(records))[::RESEND_STEP]:
        result = resend(CONSOLE, topic, offset)
        may_decline = case.kind == "PROTOBUF"
        if isinstance(result, str) and may_decline and NOT_ENCODED in result:
            continue
        if isinstance(result, str) or not matches(case.read(result[5:]), json.loads(line)):
            texts = "\n\n".join(text for _, text in case.texts)
            sys.exit(f"failed: resending in {topic}\n{texts}\n{line}\nresult: {result!r}")
        if case.kind == "AVRO" and repr(case.read(result[5:])) != repr(original):
            sys.exit(f"failed: resending in {topic} changes a branch\n{original}\n{line}")
        count += 1
    same(f"{topic}: the library reads {count} values that the console encoded", True, count > 0)


def main() -> None:
    # Avro warns of the invalid logical types that are generated on purpose.
    warnings.simplefilter("ignore")
    random = Random(SEED)
    milena("topic", "create", "_schemas", "--partitions", "1")
    registry = Registry(Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True}))
    compare(registry, "avro", [avro_cases.case(random, VALUES) for _ in range(SCHEMAS)])
    compare(registry, "protobuf", [protobuf_cases.case(random, VALUES) for _ in range(SCHEMAS)])
    compare(registry, "built-in-files", [protobuf_cases.built_in_case(random)])


main()
