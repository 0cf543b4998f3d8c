"""What the generators of schemas and values produce."""

from collections.abc import Callable
from dataclasses import dataclass, field

# Texts that need escapes, and that no comparison can take for a number.
TEXTS = ["", "plain", 'a "b" \\ c', "line\nbreak\x00\x1f", "Köln \u202e 😀", "</script>"]
DOUBLES = [0.0, -0.0, 1.5, 0.1, 1e-45, 3.0e38, float("inf"), float("-inf"), float("nan")]


@dataclass
class Branch:
    """The value of an Avro union, and the name of its type."""

    name: str
    value: object


@dataclass
class Case:
    """A schema with values."""

    kind: str
    # Names and texts. Each schema references all before it, and the last one is that of the values.
    texts: list[tuple[str, str]]
    # Reads the bytes after the schema id with the official library.
    read: Callable[[bytes], object]
    # The bytes after the schema id, and what the official library reads from them.
    values: list[tuple[bytes, object]] = field(default_factory=list)
