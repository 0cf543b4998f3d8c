"""Compares the validator with the `jsonschema` crate on generated schemas and documents.

Each schema is also edited. If Milena calls the edit compatible, the crate must accept the old
documents. All references are local, so the crate fetches nothing.
"""

import argparse
import copy
import json
import sys
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

import jsonschema_rs

from .validator import DRAFTS, request, verdicts

NAMES = ["a", "b", "ab", "c"]
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
ATOMS = ["a", "b", "é", ".", "[ab]", "[^a]", r"\d", r"\w", r"\S", r"\p{L}"]
COUNTS = ["", "", "?", "*", "+", "{2}", "{1,3}", "{13}", "{0,14}", "{2,15}", "{13,16}", "{14,}"]
Schema = dict[str, Any]


class Generator:
    def __init__(self, seed: str, draft: int) -> None:
        self.random = Random(seed)
        self.draft = draft
        self.subschemas: list[Schema] = []

    def text(self) -> str:
        pick = self.random.choice
        runs = range(pick([0, 1, 1, 2, 3]))
        return "".join(pick("aab1é -😀") * pick([1, 1, 2, 12, 13, 14, 15, 17]) for _ in runs)

    def value(self, depth: int = 2) -> object:
        pick, count = self.random.choice, self.random.randrange(4)
        kind = self.random.randrange(7 if depth else 2)
        if kind < 2:
            return pick([None, True, False, 0, 1, 2, -3, 1.5, 0.25, "a", "ab", self.text()])
        if kind < 4:
            return [self.value(depth - 1) for _ in range(count)]
        return {pick(NAMES): self.value(depth - 1) for _ in range(count)}

    def pattern(self, depth: int = 1) -> str:
        pick = self.random.choice
        parts = [pick(ATOMS) + pick(COUNTS) for _ in range(pick([1, 2]))]
        if depth and pick([True, False]):
            parts[0] = f"({self.pattern(0)}|{self.pattern(0)}){pick(COUNTS[:7])}"
        return pick(["", "^"]) + "".join(parts) + pick(["", "$"])

    def schema(self, depth: int) -> Schema:
        schema: Schema = {}
        for _ in range(self.random.randint(1, depth + 1)):
            schema |= self.random.choice(self.applicators(depth) if depth else self.assertions())()
        self.subschemas.append(schema)
        return schema

    def assertions(self) -> list[Callable[[], Schema]]:
        pick, sample, count = self.random.choice, self.random.sample, self.random.randrange(3)
        side = pick(["min", "max"])
        exclusive = f"exclusive{side.title()}imum"
        return [
            dict,
            lambda: {"not": {}},
            lambda: {"type": pick(TYPES)},
            lambda: {"type": sample(TYPES, 3)},
            lambda: {"enum": [self.value(1), "b"]},
            lambda: {"const": self.value(0)},
            lambda: {side + pick(["imum", "Length", "Items", "Properties"]): count},
            lambda: {exclusive: count} if self.draft else {exclusive: True, f"{side}imum": count},
            lambda: {"multipleOf": pick([0.5, 1, 2])},
            lambda: {"pattern": self.pattern()},
            lambda: {"uniqueItems": True},
            lambda: {"required": [pick(NAMES)], "default": 1},
            lambda: {"dependentRequired" if self.draft > 2 else "dependencies": {"a": ["b"]}},
            lambda: {pick(["items", "additionalProperties"]): {"$ref": "#"}},
        ]

    def applicators(self, depth: int) -> list[Callable[[], Schema]]:
        pick, sample = self.random.choice, self.random.sample
        prefix, rest = ("prefixItems", "items") if self.draft == 4 else ("items", "additionalItems")

        def sub() -> Schema:
            return self.schema(self.random.randrange(depth))

        return [
            *sample(self.assertions(), 2),
            lambda: {"properties": {name: sub() for name in sample(NAMES, 2)}},
            lambda: {"type": "object", "required": ["a"], "properties": {"a": sub()}},
            lambda: {"patternProperties": {it: sub() for it in sample(["^a", "^b", "b$"], 2)}},
            lambda: {"additionalProperties": pick([False, sub()])},
            lambda: {pick(["items", "not", "propertyNames", "contains"]): sub()},
            lambda: {pick(["unevaluatedItems", "unevaluatedProperties"]): pick([False, sub()])},
            lambda: {prefix: [sub()], pick([rest, "unevaluatedItems"]): sub()},
            lambda: {"contains": sub(), pick(["minContains", "maxContains"]): pick([0, 1, 2])},
            lambda: {pick(["allOf", "anyOf"]): [sub(), sub()]},
            lambda: {"oneOf": [sub() for _ in range(pick([2, 3]))]},
            lambda: {"if": sub()} | {it: sub() for it in sample(["then", "else"], pick([1, 2]))},
            lambda: {"dependentSchemas" if self.draft > 2 else "dependencies": {"a": sub()}},
        ]

    def case(self) -> tuple[Schema, Schema, list[object]]:
        """Returns a schema, its edited version, and documents."""
        head = {"$schema": list(DRAFTS.values())[self.draft]}
        if self.random.randrange(8) == 0:
            schema = head | {"pattern": self.pattern()}
            return schema, schema, [self.text() for _ in range(40)]
        root = self.schema(self.random.randint(1, 3))
        old = copy.deepcopy(head | root)
        edited = self.random.choice(self.subschemas)
        if edited and self.random.randrange(2):
            del edited[self.random.choice(list(edited))]
            if not self.draft:
                # In draft 4, these flags need their bounds.
                edited.pop("exclusiveMinimum", None)
                edited.pop("exclusiveMaximum", None)
        elif "oneOf" in edited:
            edited["oneOf"].append(self.schema(1))
        else:
            edited |= self.schema(self.random.randrange(2))
        return old, head | root, [self.value() for _ in range(40)]


def judge(schema: Schema, documents: list[object]) -> list[bool]:
    validator = jsonschema_rs.validator_for(schema)
    return [validator.is_valid(document) for document in documents]


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", default="1")
    parser.add_argument("--schemas", type=int, default=20_000)
    options = parser.parse_args()
    cases = [Generator(f"{options.seed}/{it}", it % 5).case() for it in range(options.schemas)]
    results = verdicts([request(new, documents, {}, old) for old, new, documents in cases])
    counts: Counter[str] = Counter()

    def fail(kind: str, *details: object) -> None:
        counts["failures"] += 1
        print(f"FAILED {kind}: {json.dumps(details)}")

    for (old, new, documents), result in zip(cases, results, strict=True):
        if "error" in result or (str(old) == str(new) and result["incompatibilities"]):
            fail("the schema is rejected", new, result)
            continue
        is_compatible = not result["incompatibilities"]
        counts["compatible edits"] += is_compatible and old != new
        judged = judge(old, documents), judge(new, documents), result["valid"]
        for document, was_valid, is_valid, ours in zip(documents, *judged, strict=True):
            counts["valid documents" if is_valid else "invalid documents"] += 1
            if ours != is_valid:
                fail(f"the crate says {is_valid}", new, document)
                break
            if is_compatible and was_valid and not is_valid:
                fail("a compatible edit rejects a document", old, new, document)
                break
    print(f"seed {options.seed}, {len(cases)} schemas: {dict(counts)}")
    return not counts["failures"]


if __name__ == "__main__":
    sys.exit(not main())
