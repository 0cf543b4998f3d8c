"""A minimal client of ZooKeeper's protocol that shows every response and event as it arrives."""

import socket
import struct
import time
from collections import deque
from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import Any, NamedTuple

NO_NODE, BAD_VERSION, NODE_EXISTS = -101, -103, -110
EVENT_XID = -1
PERSISTENT, EPHEMERAL, SEQUENTIAL = 0, 1, 2

Acl = tuple[int, str, str]
OPEN_ACL = [(31, "world", "anyone")]


class Op(IntEnum):
    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    GET_EPHEMERALS = 103
    COUNT_DESCENDANTS = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107
    CLOSE = -11


FIXED_XIDS = {Op.PING: -2, Op.AUTH: -4, Op.SET_WATCHES2: -8}


class Long(int):
    """An integer that is encoded in eight bytes."""


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    data_length: int
    children: int
    pzxid: int


class Request(NamedTuple):
    """For a multi, the fields are its requests."""

    op: Op
    fields: Sequence[Any] = ()


class Response(NamedTuple):
    zxid: int
    error: int
    body: Any


class Event(NamedTuple):
    kind: int
    path: str


class ExpiredError(Exception):
    """The server reports that the session has ended."""


def encode(value: object) -> bytes:
    match value:
        case None:
            return encode(-1)
        case bool():
            return bytes([value])
        case int():
            return struct.pack(">q" if isinstance(value, Long) else ">i", value)
        case str():
            return encode(value.encode())
        case bytes():
            return encode(len(value)) + value
        case list():
            return encode(len(value)) + encode(tuple(value))
        case Request(Op.MULTI | Op.MULTI_READ, parts):
            operations = tuple((part.op, False, -1, part) for part in parts)
            return encode((*operations, -1, True, -1))
        case Request(_, fields):
            return encode(tuple(fields))
        case tuple():
            return b"".join(map(encode, value))
    raise TypeError(value)


def create(path: str, data: bytes = b"", flags: int = PERSISTENT) -> Request:
    return Request(Op.CREATE2, (path, data, OPEN_ACL, flags))


class Reader:
    def __init__(self, frame: bytes) -> None:
        self.frame, self.position = frame, 0

    def unpack(self, layout: str) -> tuple[Any, ...]:
        values = struct.unpack_from(">" + layout, self.frame, self.position)
        self.position += struct.calcsize(">" + layout)
        return values

    def number(self) -> int:
        return int(self.unpack("i")[0])

    def buffer(self) -> bytes | None:
        length = self.number()
        return None if length < 0 else bytes(self.unpack(f"{length}s")[0])

    def text(self) -> str:
        return (self.buffer() or b"").decode()

    def stat(self) -> Stat:
        return Stat(*self.unpack("qqqqiiiqiiq"))

    def items(self, read: Callable[[], Any]) -> list[Any]:
        return [read() for _ in range(self.number())]

    def body(self, op: int) -> Any:
        """Decodes the response to an operation. Lists without a defined order are sorted."""
        match op:
            case Op.CREATE | Op.SYNC:
                return self.text()
            case Op.CREATE2 | Op.CREATE_CONTAINER | Op.CREATE_TTL:
                return self.text(), self.stat()
            case Op.EXISTS | Op.SET_DATA | Op.SET_ACL:
                return self.stat()
            case Op.GET_DATA:
                return self.buffer(), self.stat()
            case Op.GET_ACL:
                return sorted(
                    self.items(lambda: (self.number(), self.text(), self.text()))
                ), self.stat()
            case Op.GET_CHILDREN | Op.GET_EPHEMERALS:
                return sorted(self.items(self.text))
            case Op.GET_CHILDREN2:
                return sorted(self.items(self.text)), self.stat()
            case Op.COUNT_DESCENDANTS | Op.ADD_WATCH | -1:
                return self.number()
            case Op.WHO_AM_I:
                return sorted(self.items(lambda: (self.text(), self.text())))
            case Op.MULTI | Op.MULTI_READ:
                results = []
                while not (header := self.unpack("i?i"))[1]:
                    results.append((header[0], self.body(header[0])))
                return results
        return None


class Session:
    """Methods raise OSError when the connection fails. `connect` then resumes the session."""

    def __init__(self, timeout: float) -> None:
        self.timeout = timeout
        self.id, self.password, self.zxid, self.xid = 0, bytes(16), 0, 0
        self.socket = socket.socket()
        self.received = bytearray()
        self.pending: deque[tuple[int, Op, float]] = deque()
        self.events: list[Event] = []
        # When the last request that got a response was sent.
        self.renewed_at = 0.0

    def connect(self, port: int, socket_timeout: float = 30) -> Session:
        self.begin_handshake(port, socket_timeout)
        return self.finish_handshake()

    def begin_handshake(self, port: int, socket_timeout: float = 30) -> None:
        self.socket.close()
        self.received.clear()
        self.pending.clear()
        self.socket = socket.create_connection(("127.0.0.1", port), socket_timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        timeout_ms = int(self.timeout * 1000)
        hello = (0, Long(self.zxid), timeout_ms, Long(self.id), self.password, False)
        self.socket.sendall(encode(encode(hello)))

    def finish_handshake(self) -> Session:
        _, timeout_ms, session_id, _, password = self.frame().unpack("iiqi16s")
        if timeout_ms <= 0:
            raise ExpiredError
        self.timeout, self.id, self.password = timeout_ms / 1000, session_id, password
        return self

    def frame(self) -> Reader:
        while len(self.received) < (end := 4 + int.from_bytes(self.received[:4])):
            chunk = self.socket.recv(1 << 16)
            if not chunk:
                raise ConnectionError("the server closed the connection")
            self.received += chunk
        frame = bytes(self.received[4:end])
        del self.received[:end]
        return Reader(frame)

    def send(self, *requests: Request) -> None:
        frames = []
        for request in requests:
            self.xid += 1
            xid = FIXED_XIDS.get(request.op, self.xid)
            self.pending.append((xid, request.op, time.monotonic()))
            frames.append(encode(encode((xid, request.op, request))))
        self.socket.sendall(b"".join(frames))

    def receive(self) -> Response:
        """Returns the next response, and collects the events before it."""
        while (header := (reader := self.frame()).unpack("iqi"))[0] == EVENT_XID:
            kind, _ = reader.unpack("ii")
            self.events.append(Event(kind, reader.text()))
        xid, zxid, error = header
        expected_xid, op, self.renewed_at = self.pending.popleft()
        assert xid == expected_xid, f"xid {xid} instead of {expected_xid}"
        self.zxid = max(self.zxid, zxid)
        return Response(zxid, error, None if error else reader.body(op))

    def call(self, request: Request) -> Response:
        self.send(request)
        return self.receive()

    def close(self) -> None:
        with self.socket:
            self.call(Request(Op.CLOSE))
