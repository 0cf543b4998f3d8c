"""Random .proto files in proto2, proto3 and edition 2023."""

from dataclasses import dataclass, field
from random import Random

KEYS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "bool", "string"]
KEYS += ["fixed32", "fixed64", "sfixed32", "sfixed64"]
SCALARS = [*KEYS, "double", "float", "bytes"]
WELL_KNOWN_FILES = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"]
WELL_KNOWN = ["Any", "Duration", "Empty", "FieldMask", "Struct", "Value", "ListValue", "NullValue"]
WELL_KNOWN += ["Timestamp", "DoubleValue", "FloatValue", "Int64Value", "UInt64Value", "Int32Value"]
WELL_KNOWN += ["UInt32Value", "BoolValue", "StringValue", "BytesValue"]
HEADERS = {
    "proto2": 'syntax = "proto2";',
    "proto3": "syntax = 'proto3';",
    "explicit": 'edition = "2023";',
    "implicit": 'edition = "2023"; option features.field_presence = IMPLICIT;',
}


@dataclass
class Declaration:
    """A message or an enum."""

    name: str
    is_enum: bool
    syntax: str
    nested: list[Declaration] = field(default_factory=list)


class FileGenerator:
    """Generates files that may use the types of earlier ones."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.declared: list[Declaration] = []
        self.paths: list[str] = []
        self.syntax = ""

    def file(self, path: str, package: str) -> str:
        self.syntax = self.random.choice(list(HEADERS))
        top = [self.declare(f"{package}.M{n}", False, 0) for n in range(self.random.randint(1, 3))]
        top.append(self.declare(f"{package}.E", True, 0))
        imports = [*self.paths, *(f"google/protobuf/{name}.proto" for name in WELL_KNOWN_FILES)]
        self.paths.append(path)
        lines = [HEADERS[self.syntax], f"package {package}; // a comment with ' and {{"]
        lines += [f'import "{name}";' for name in imports]
        lines += ['option java_package = "x; }";', *map(self.text, top)]
        lines.append("service S { rpc C (M0) returns (stream M0) { option deprecated = true; } }")
        return "\n".join(lines)

    def declare(self, name: str, is_enum: bool, depth: int) -> Declaration:
        declaration = Declaration(name, is_enum, self.syntax)
        self.declared.append(declaration)
        if not is_enum and depth < 2:
            for number in range(self.random.randrange(3)):
                declaration.nested.append(self.declare(f"{name}.M{number}", False, depth + 1))
            if self.random.random() < 0.5:
                declaration.nested.append(self.declare(f"{name}.E", True, depth + 1))
        return declaration

    def type_name(self, scope: str) -> str:
        random = self.random
        if random.random() < 0.4:
            return random.choice(SCALARS)
        if random.random() < 0.4:
            return f"google.protobuf.{random.choice(WELL_KNOWN)}"
        # Only proto2 is sure to accept its own enums, which are closed.
        usable = [
            it for it in self.declared if not it.is_enum or it.syntax in (self.syntax, "proto3")
        ]
        name = random.choice(usable).name
        # A short name may resolve to a nearer type, which tests the rules for scopes.
        is_near = name.endswith("M0") and scope.startswith(name.rpartition(".")[0] + ".")
        return "M0" if is_near else random.choice([f".{name}", name])

    def text(self, declaration: Declaration) -> str:
        name = declaration.name.rpartition(".")[2]
        if declaration.is_enum:
            values = "ZERO = 0; ONE = 0x1; UNO = 1 [deprecated = true]; LOW = -2147483648;"
            return f"enum {name} {{ option allow_alias = true; {values} reserved 5 to 9; }}"
        random = self.random
        numbers = random.sample([*range(1, 20), 2047, 2048, 536870911], 20)
        lines = [self.field(declaration.name, numbers) for _ in range(random.randrange(7))]
        if self.syntax != "proto3" and random.random() < 0.3:
            label = "optional" if self.syntax == "proto2" else ""
            lines.append(f"extensions 100 to 199; extend .{declaration.name} {{")
            lines[-1] += f"{label} {self.type_name(declaration.name)} extra = 100; }}"
        lines += map(self.text, declaration.nested)
        random.shuffle(lines)
        return "\n".join([f"message {name} {{ /* }} */ reserved 50, 60 to 70;", *lines, "}"])

    def field(self, scope: str, numbers: list[int]) -> str:
        random = self.random

        def plain(kind: str, options: str = "") -> str:
            number = numbers.pop()
            return f"{kind} field_{number}x = {number} {options};"

        kind = self.type_name(scope)
        label = "optional" if self.syntax == "proto2" else ""
        match random.randrange(9), self.syntax:
            case 0, _:
                return plain(f"map<{random.choice(KEYS)}, {kind}>")
            case 1, _:
                members = [plain(self.type_name(scope)) for _ in range(random.randint(1, 3))]
                return f"oneof choice{len(numbers)} {{ {' '.join(members)} }}"
            case 2, _:
                return plain(f"repeated {kind}")
            case 3, "proto2":
                number = numbers.pop()
                label = random.choice(["optional", "repeated"])
                return f"{label} group Group{number} = {number} {{ optional {kind} inner = 1; }}"
            case 3, "proto3":
                return plain(f"optional {kind}")
            case 3, _:
                presence = random.choice(["IMPLICIT", "EXPLICIT"])
                return plain(random.choice(SCALARS), f"[features.field_presence = {presence}]")
            case 4, "proto2":
                return plain("required sint32", "[default = -5, deprecated = true]")
            case 4, "explicit" | "implicit":
                return plain("M0", "[features.message_encoding = DELIMITED]")
            case _:
                return plain(f"{label} {kind}", random.choice(["", "[deprecated = true]"]))
