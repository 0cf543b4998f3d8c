"""Random Avro schemas and values, written and read by Apache Avro's own library."""

import datetime
import decimal
import io
import json
import uuid
from random import Random
from typing import Any

import avro.io
import avro.name
import avro.schema

from format_case import DOUBLES, TEXTS, Branch, Case

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL_TYPES = [
    ("int", "date"),
    ("int", "time-millis"),
    ("long", "time-micros"),
    ("long", "timestamp-millis"),
    ("long", "timestamp-micros"),
    ("string", "uuid"),
    ("long", "unknown"),
    ("string", "date"),
]
# The same short names occur in all of them.
NAMESPACES = ["a", "b", "a.b"]
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


class SchemaGenerator:
    """Generates schemas that may use the named types of earlier ones."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.taken: set[tuple[str, str]] = set()
        self.complete: list[tuple[str, str]] = []

    def schema(self, scope: str, depth: int) -> object:
        random = self.random
        match random.randrange(10 if depth < 4 else 6):
            case 0 | 1:
                return random.choice(PRIMITIVES)
            case 2:
                kind, logical = random.choice(LOGICAL_TYPES)
                return {"type": kind, "logicalType": logical}
            case 3:
                return {"type": "bytes", **self.decimal()}
            case 4 if self.complete:
                namespace, name = random.choice(self.complete)
                return name if namespace == scope else f"{namespace}.{name}"
            case 4 | 5:
                return self.named(random.choice(["enum", "fixed"]), scope, depth)
            case 6:
                return {"type": "array", "items": self.schema(scope, depth + 1)}
            case 7:
                return {"type": "map", "values": self.schema(scope, depth + 1)}
            case 8:
                branches: list[object] = list(random.sample(PRIMITIVES, random.randrange(4)))
                branches.append(self.named("record", scope, depth))
                random.shuffle(branches)
                return branches
            case _:
                return self.named("record", scope, depth)

    def decimal(self) -> dict[str, object]:
        # A scale above the precision makes the logical type invalid.
        precision, scale = self.random.randint(1, 20), self.random.randrange(6)
        return {"logicalType": "decimal", "precision": precision, "scale": scale}

    def named(self, kind: str, scope: str, depth: int) -> dict[str, object]:
        random = self.random
        namespace = random.choice(NAMESPACES)
        name = f"T{sum(taken == namespace for taken, _ in self.taken)}"
        self.taken.add((namespace, name))
        spellings: list[dict[str, object]] = [
            {"name": f"{namespace}.{name}"},
            {"name": name} if namespace == scope else {"name": name, "namespace": namespace},
        ]
        schema = {"type": kind, **random.choice(spellings)}
        if kind == "enum":
            schema["symbols"] = [f"{namespace[-1]}{name}_{n}" for n in range(random.randint(1, 4))]
        elif kind == "fixed" and random.random() < 0.5:
            schema |= {"size": 12, **self.decimal()}
        elif kind == "fixed":
            schema["size"] = random.randint(1, 5)
        else:
            types = [self.schema(namespace, depth + 1) for _ in range(random.randrange(6))]
            if random.random() < 0.2:
                types.append(["null", name])
            schema["fields"] = [{"name": f"f{n}", "type": it} for n, it in enumerate(types)]
        self.complete.append((namespace, name))
        return schema


def logical_value(random: Random, schema: Any) -> object:
    """A value of a logical type; None if the library ignores that type."""
    micros = random.randrange(-(10**16), 10**17)
    instant = EPOCH + datetime.timedelta(microseconds=micros - micros % random.choice([1, 10**6]))
    match getattr(schema, "logical_type", None):
        case "date":
            return instant.date()
        case "time-millis" | "time-micros":
            return instant.time()
        case "timestamp-millis" | "timestamp-micros":
            return instant
        case "uuid":
            return str(uuid.UUID(int=random.getrandbits(128), version=4))
        case "decimal":
            limit = 10 ** random.randint(1, schema.precision)
            return decimal.Decimal(random.randrange(1 - limit, limit)).scaleb(-schema.scale)
        case _:
            return None


def value(random: Random, schema: Any, depth: int) -> object:
    if (logical := logical_value(random, schema)) is not None:
        return logical
    count = random.randrange(3 if depth < 5 else 1)
    match schema.type:
        case "null":
            return None
        case "boolean":
            return random.random() < 0.5
        case "int" | "long":
            limit = 2 ** (31 if schema.type == "int" else 63)
            return random.choice([0, -1, -limit, limit - 1, random.randrange(-limit, limit)])
        case "float" | "double":
            return random.choice([*DOUBLES, random.uniform(-1e9, 1e9)])
        case "bytes":
            return random.choice([b"\x02A", random.randbytes(count)])
        case "string":
            return random.choice(TEXTS)
        case "fixed":
            return random.randbytes(schema.size)
        case "enum":
            return random.choice(schema.symbols)
        case "array":
            return [value(random, schema.items, depth + 1) for _ in range(count)]
        case "map":
            return {it: value(random, schema.values, depth + 1) for it in TEXTS[1 : count * 2]}
        case "union":
            nulls = [branch for branch in schema.schemas if branch.type == "null"]
            branch = random.choice(nulls if nulls and depth > 5 else schema.schemas)
            return value(random, branch, depth + 1)
        case _:
            return {field.name: value(random, field.type, depth + 1) for field in schema.fields}


def reader(schema: Any) -> Any:
    """The library's reader, which also reports the branches of unions."""
    result = avro.io.DatumReader(schema)

    def read_union(union: Any, _: Any, decoder: Any) -> Branch:
        kind = union.schemas[decoder.read_long()]
        return Branch(getattr(kind, "fullname", kind.type), result.read_data(kind, kind, decoder))

    result.read_union = read_union
    return result


def case(random: Random, value_count: int) -> Case:
    generator = SchemaGenerator(random)
    schemas: list[object] = [generator.schema("", 0)]
    if random.random() < 0.7:
        generator = SchemaGenerator(random)
        schemas = [generator.named("record", "", 0) for _ in range(random.randint(1, 3))]
    names = avro.name.Names()
    schema = [avro.schema.make_avsc_object(it, names) for it in schemas][-1]
    # Confluent's serializers omit the length of a value that is only bytes.
    lacks_length = schema.type == "bytes"

    def read(data: bytes) -> object:
        buffer = io.BytesIO()
        encoder = avro.io.BinaryEncoder(buffer)
        (encoder.write_bytes if lacks_length else encoder.write)(data)
        buffer.seek(0)
        return reader(schema).read(avro.io.BinaryDecoder(buffer))

    result = Case("AVRO", [(f"part{n}", json.dumps(it)) for n, it in enumerate(schemas)], read)
    for _ in range(value_count):
        buffer = io.BytesIO()
        avro.io.DatumWriter(schema).write(value(random, schema, 0), avro.io.BinaryEncoder(buffer))
        data = buffer.getvalue()
        if lacks_length:
            data = avro.io.BinaryDecoder(io.BytesIO(data)).read_bytes()
        result.values.append((data, read(data)))
    return result
