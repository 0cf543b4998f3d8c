"""Protobuf schemas compiled by protoc, with random values that Google's library turns into JSON."""

import tempfile
from collections.abc import Iterator
from contextlib import suppress
from importlib import resources
from pathlib import Path
from random import Random
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.descriptor import FieldDescriptor
from google.type import date_pb2
from grpc_tools import protoc

from format_case import DOUBLES, TEXTS, Case
from protobuf_schemas import FileGenerator

GOOGLE_TYPES = Path(date_pb2.__file__).parent
INCLUDES = [resources.files("grpc_tools") / "_proto", GOOGLE_TYPES.parent.parent]
# The well-known types that are put into an Any.
HELD = ["Any", "Duration", "Empty", "Struct", "Int64Value"]
INTEGER_RANGES = {
    FieldDescriptor.CPPTYPE_INT32: (-(2**31), 2**31),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 2**63),
    FieldDescriptor.CPPTYPE_UINT32: (0, 2**32),
    FieldDescriptor.CPPTYPE_UINT64: (0, 2**64),
}


def compile_files(texts: list[tuple[str, str]]) -> Any:
    """Returns a descriptor pool with the files and their imports."""
    with tempfile.TemporaryDirectory() as directory:
        for path, text in texts:
            Path(directory, path).write_text(text)
        output = Path(directory, "descriptors")
        arguments = [f"-I{include}" for include in [directory, *INCLUDES]]
        # protoc warns of unused imports only in the files that it is given.
        root = f'syntax = "proto3"; import public "{texts[-1][0]}";'
        Path(directory, "root.proto").write_text(root)
        arguments += ["--include_imports", f"-o{output}", "root.proto"]
        if protoc.main(["protoc", *arguments]) != 0:
            raise ValueError(f"protoc rejects {texts}")
        pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file:
            pool.Add(file)
        return pool


def messages(descriptors: Any, path: list[int]) -> Iterator[tuple[Any, list[int]]]:
    """Yields each message with its index path, up to the first map, after which clients differ."""
    for index, descriptor in enumerate(descriptors):
        if descriptor.GetOptions().map_entry:
            return
        yield descriptor, [*path, index]
        yield from messages(descriptor.nested_types, [*path, index])


class ValueGenerator:
    def __init__(self, random: Random, pool: Any, held: list[Any]) -> None:
        self.random, self.pool, self.held = random, pool, held

    def scalar(self, field: Any) -> object:
        random = self.random
        if field.cpp_type in INTEGER_RANGES:
            low, end = INTEGER_RANGES[field.cpp_type]
            return random.choice([0, 1, low, end - 1, random.randrange(low, end)])
        match field.type:
            case FieldDescriptor.TYPE_DOUBLE | FieldDescriptor.TYPE_FLOAT:
                return random.choice([*DOUBLES, random.uniform(-1e9, 1e9)])
            case FieldDescriptor.TYPE_BOOL:
                return random.random() < 0.5
            case FieldDescriptor.TYPE_STRING:
                return random.choice(TEXTS)
            case FieldDescriptor.TYPE_BYTES:
                return random.randbytes(random.randrange(5))
            case _:
                enum = field.enum_type
                unnamed = [] if enum.is_closed or enum.name == "NullValue" else [77]
                return random.choice([value.number for value in enum.values] + unnamed)

    def message(self, descriptor: Any, depth: int) -> Any:
        message = message_factory.GetMessageClass(descriptor)()
        self.fill(message, depth)
        return message

    def fill(self, message: Any, depth: int) -> None:
        random, descriptor = self.random, message.DESCRIPTOR
        nanos = random.choice([0, 500_000_000, 120_000, 10, 999_999_999])
        match descriptor.full_name.removeprefix("google.protobuf."):
            case "Timestamp":
                message.seconds = random.randint(-62_135_596_800, 253_402_300_799)
                message.nanos = nanos
            case "Duration":
                sign = random.choice([1, -1])
                message.seconds = sign * random.choice([0, 1, 315_576_000_000])
                message.nanos = sign * nanos
            case "FieldMask":
                message.paths.extend(random.sample(["a", "user.display_name", "b_c_d1"], depth % 3))
            case "Any" if depth < 4:
                held = self.message(random.choice(self.held), depth + 1)
                # An empty value would keep that of another type when two messages merge.
                if value := held.SerializePartialToString():
                    message.type_url = f"type.example/{held.DESCRIPTOR.full_name}"
                    message.value = value
            case "Any":
                pass
            case _:
                for field in [*descriptor.fields, *self.pool.FindAllExtensions(descriptor)]:
                    if random.random() < 0.8 - 0.17 * depth:
                        self.fill_field(message, field, depth + 1)

    def fill_field(self, message: Any, field: Any, depth: int) -> None:
        kind = field.message_type
        if kind is None and not field.is_repeated:
            if field.is_extension:
                message.Extensions[field] = self.scalar(field)
            else:
                setattr(message, field.name, self.scalar(field))
            return
        target = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        if not field.is_repeated:
            target.SetInParent()
            self.fill(target, depth)
            return
        for _ in range(self.random.randrange(3)):
            if kind is None:
                target.append(self.scalar(field))
            elif not kind.GetOptions().map_entry:
                self.fill(target.add(), depth)
            elif kind.fields[1].message_type is None:
                target[self.scalar(kind.fields[0])] = self.scalar(kind.fields[1])
            else:
                self.fill(target[self.scalar(kind.fields[0])], depth)


def index_bytes(path: list[int]) -> bytes:
    return b"\0" if path == [0] else bytes(2 * number for number in [len(path), *path])


def with_values(random: Random, texts: list[tuple[str, str]], value_count: int) -> Case:
    pool = compile_files(texts)
    file = pool.FindFileByName(texts[-1][0])
    roots = list(messages(file.message_types_by_name.values(), []))
    held = [pool.FindMessageTypeByName(f"google.protobuf.{name}") for name in HELD]
    generator = ValueGenerator(random, pool, held + [descriptor for descriptor, _ in roots])

    def read(data: bytes) -> object:
        descriptor = next(it for it, path in roots if data.startswith(index_bytes(path)))
        start = 1 + data[0] // 2
        return json_format.MessageToDict(
            message_factory.GetMessageClass(descriptor).FromString(data[start:]),
            always_print_fields_with_no_presence=True,
            preserving_proto_field_name=True,
            descriptor_pool=pool,
        )

    result = Case("PROTOBUF", texts, read)
    while len(result.values) < value_count:
        descriptor, path = roots[len(result.values) % len(roots)]
        # Concatenated messages merge, and repeat oneofs and the keys of maps.
        parts = [generator.message(descriptor, 0) for _ in range(random.randint(1, 3))]
        data = b"".join(part.SerializePartialToString() for part in parts)
        if random.random() < 0.2:
            data += b"\xf8\x07\x01"  # A field of a later version.
        data = index_bytes(path) + data
        # ProtoJSON has no form for some values, such as a Value that is NaN.
        with suppress(ValueError, json_format.SerializeToJsonError):
            result.values.append((data, read(data)))
    return result


def files(random: Random) -> list[tuple[str, str]]:
    generator = FileGenerator(random)
    packages = random.sample(["p", "p.q", "p.q.r", "s"], random.randint(1, 3))
    return [(f"{it}.proto", generator.file(f"{it}.proto", it)) for it in packages]


def case(random: Random, value_count: int) -> Case:
    return with_values(random, files(random), value_count)


def built_in_case(random: Random) -> Case:
    """A schema that uses every type of Google's files that need no reference."""
    paths = [f"google/type/{path.name}" for path in sorted(GOOGLE_TYPES.glob("*.proto"))]
    names = "any api descriptor duration empty field_mask source_context struct timestamp type"
    paths += [f"google/protobuf/{name}.proto" for name in [*names.split(), "wrappers"]]
    header = 'syntax = "proto2";' + "".join(f'import public "{path}";' for path in paths)
    pool = compile_files([("all.proto", header)])
    files = [pool.FindFileByName(path) for path in paths]
    types = [it for file in files for it in file.message_types_by_name.values()]
    types += [it for file in files for it in file.enum_types_by_name.values()]
    lines = [f"message M{n} {{ repeated {it.full_name} f = 1; }}" for n, it in enumerate(types)]
    # An index above 63 would need two bytes.
    nested = ["message A {", *lines[:50], "} message B {", *lines[50:], "}"]
    return with_values(random, [("all.proto", "\n".join([header, *nested]))], 10 * len(types))
