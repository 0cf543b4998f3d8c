"""Compares `milena topic produce --encode` with the ProtoJSON parser of Google's library.

Usage: protojson.py BOOTSTRAP MILENA [SEED [SCHEMAS]]

The node must serve the schema registry. `formats.py` compares the printers.
"""

import json
import re
import subprocess
import sys
import warnings
from contextlib import suppress
from random import Random
from typing import Any

from google.protobuf import json_format, message_factory

import protobuf_cases
from check import same
from protobuf_schemas import SCALARS, WELL_KNOWN, WELL_KNOWN_FILES
from protojson_spellings import DIFFERENCES, SPELLINGS

BOOTSTRAP, MILENA = sys.argv[1:3]
SEED = int(sys.argv[3]) if len(sys.argv) > 3 else 1
SCHEMAS = int(sys.argv[4]) if len(sys.argv) > 4 else 100
MESSAGES = 30
END = "<end of value>"


def milena(*arguments: str, text: str = "", check: bool = True) -> bytes:
    command = [MILENA, *arguments, "-b", BOOTSTRAP]
    result = subprocess.run(command, input=text.encode(), capture_output=True, check=False)
    if check and result.returncode != 0:
        sys.exit(f"failed: {arguments}\n{result.stderr.decode()}")
    return result.stdout


class Parsers:
    """Both parsers for the first message of a schema. None stands for a rejected document."""

    def __init__(self, name: str, texts: list[tuple[str, str]]) -> None:
        self.topic = f"{name}-{SEED}"
        self.pool = protobuf_cases.compile_files(texts)
        file = self.pool.FindFileByName(texts[-1][0])
        self.kind = message_factory.GetMessageClass(next(iter(file.message_types_by_name.values())))
        milena("topic", "create", self.topic, "--partitions", "1")
        references: list[str] = []
        for path, text in texts:
            self.subject = f"{self.topic}-{path}"
            milena("schema", "register", self.subject, "--type=protobuf", *references, text=text)
            references.append(f"--reference={path}={self.subject}")

    def canonical(self, message: Any) -> str:
        """Unlike the bytes, this does not depend on packing or the order of maps within an Any."""
        size = message.ByteSize()
        message.DiscardUnknownFields()
        if message.ByteSize() != size:
            return "unknown fields"
        try:
            fields = json_format.MessageToDict(message, descriptor_pool=self.pool)
        except ValueError, TypeError, json_format.SerializeToJsonError:
            return str(message)
        return json.dumps(fields, sort_keys=True)

    def google(self, document: str, original: Any = None) -> str | None:
        try:
            message = json_format.Parse(document, self.kind(), descriptor_pool=self.pool)
        except json_format.ParseError as error:
            # The library prints a repeated NullValue, but cannot parse it.
            if original is None or "null is not allowed" not in str(error):
                return None
            message = original
        return self.canonical(message) if message.IsInitialized() else None

    def ours(self, documents: list[str]) -> list[str | None]:
        text = "".join(f"{index}|{document}\n" for index, document in enumerate(documents))
        subject = f"--value-subject={self.subject}"
        milena("topic", "produce", self.topic, "-K|", subject, text=text, check=False)
        output = milena("topic", "consume", self.topic, "--exit", "--format", f"%k|%s{END}")
        results: list[str | None] = [None] * len(documents)
        for record in output.split(END.encode())[:-1]:
            key, _, value = record.partition(b"|")
            results[int(key)] = self.canonical(self.kind.FromString(value[6:]))
        return results


def printed_messages(random: Random, parsers: Parsers) -> list[tuple[str, Any]]:
    """Random messages, each after its JSON, which the library prints with random options."""
    descriptor = parsers.kind.DESCRIPTOR
    held = [
        parsers.pool.FindMessageTypeByName(f"google.protobuf.{it}") for it in protobuf_cases.HELD
    ]
    generator = protobuf_cases.ValueGenerator(random, parsers.pool, [*held, descriptor])
    documents: list[tuple[str, Any]] = []
    while len(documents) < MESSAGES:
        message = generator.message(descriptor, 0)
        # ProtoJSON has no form for some values, such as a Value that is NaN.
        with suppress(ValueError, json_format.SerializeToJsonError):
            document = json_format.MessageToJson(
                message,
                always_print_fields_with_no_presence=random.random() < 0.5,
                preserving_proto_field_name=random.random() < 0.3,
                use_integers_for_enums=random.random() < 0.3,
                ensure_ascii=random.random() < 0.5,
                indent=random.choice([None, 0, 2]),
                descriptor_pool=parsers.pool,
            )
            documents.append((document, message))
    return documents


def compare_generated(random: Random) -> None:
    accepted = 0
    for number in range(SCHEMAS):
        texts = protobuf_cases.files(random)
        parsers = Parsers(f"generated{number}", texts)
        printed = printed_messages(random, parsers)
        results = parsers.ours([document for document, _ in printed])
        for (document, original), ours in zip(printed, results, strict=True):
            if ours != (theirs := parsers.google(document, original)):
                sys.exit(f"failed: {parsers.subject}\n{document}\nGoogle: {theirs}\nMilena: {ours}")
            accepted += ours is not None
    total = SCHEMAS * MESSAGES
    same(
        f"the parsers agree on {total} messages, and accept {accepted}", True, accepted > total / 2
    )


def compare_spellings() -> None:
    """Gives every spelling to a field of every type."""
    types = {it: it for it in SCALARS} | {it: f"google.protobuf.{it}" for it in WELL_KNOWN}
    types |= {"enum": "E", "list": "repeated int32", "message": "N"}
    types |= {"int_map": "map<int32, int32>", "bool_map": "map<bool, int32>"}
    lines = ['syntax = "proto3";']
    lines += [f'import "google/protobuf/{name}.proto";' for name in WELL_KNOWN_FILES]
    fields = [f"{kind} f_{name} = {n};" for n, (name, kind) in enumerate(types.items(), 1)]
    lines += ["message M {", *fields, "}"]
    lines += ['message N { int32 a_b = 1; oneof o { int32 c = 2 [json_name = "C"]; N d = 3; } }']
    lines += ["enum E { option allow_alias = true; ZERO = 0; ONE = 1; UNO = 1; }"]
    parsers = Parsers("spellings", [("all.proto", "\n".join(lines))])
    pairs = [(name, spelling) for name in types for spelling in SPELLINGS]
    documents = [f'{{"f_{name}": {spelling}}}' for name, spelling in pairs]
    differences = []
    for pair, document, ours in zip(pairs, documents, parsers.ours(documents), strict=True):
        if ours != (theirs := parsers.google(document)):
            accepted_by = "Google" if ours is None else "Milena" if theirs is None else "both"
            differences.append(" ".join([accepted_by, *pair]))
    agreed = len(pairs) - len(differences)
    for pattern, reason in DIFFERENCES:
        others = [it for it in differences if not re.fullmatch(pattern, it)]
        same(f"{len(differences) - len(others)} differ: {reason}", True, others != differences)
        differences = others
    same(f"the parsers agree on the other {agreed} spellings", [], differences)


# The library warns of spellings that it plans to reject.
warnings.simplefilter("ignore", FutureWarning)
compare_spellings()
compare_generated(Random(SEED))
