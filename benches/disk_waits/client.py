"""An open-loop client: it sends prebuilt requests on schedule, however many are pending.

Each stream has its own connection. Latency counts from the first attempt, and includes retries.
"""

import asyncio
import contextlib
import heapq
import math
import os
import time
from collections import deque
from dataclasses import dataclass

from mirror.protocol import Response

from . import messages
from .child import StopCheck

# The request timeout that the manual recommends.
TIMEOUT_SECONDS = 2.5
RETRY_SECONDS = 0.01
CHECK_SECONDS = 0.25
DRAIN_SECONDS = 30
NICENESS = -15


@dataclass(frozen=True)
class Stream:
    """Repeats `request` on `node`, or else produces with acks=all to a partition's leader."""

    name: str
    per_second: float
    request: messages.Request | None = None
    topic: str = ""
    partition: int = 0
    value_bytes: int = 1000
    node: int = 1
    """A producer requests metadata from this node for as long as it responds."""
    delay_seconds: float = 0


@dataclass(slots=True)
class Sample:
    sent_at: float
    lateness_seconds: float = 0
    """How far the client itself was behind its schedule."""
    variant: int = 0
    done_at: float = math.inf
    offset: int = -1

    @property
    def ms(self) -> float:
        return (self.done_at - self.sent_at) * 1000


class Link(asyncio.BufferedProtocol):
    """One connection of a sender. It ends at the first error."""

    def __init__(self, sender: Sender) -> None:
        self.sender, self.received = sender, b""
        self.buffer = memoryview(bytearray(1 << 16))
        self.ended = asyncio.Event()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self.buffer

    def buffer_updated(self, nbytes: int) -> None:
        now, data = time.monotonic(), self.received + self.buffer[:nbytes]
        while not self.ended.is_set() and (end := 4 + int.from_bytes(data[:4])) <= len(data):
            if not self.sender.complete(data[8:end], now):
                self.ended.set()
            data = data[end:]
        self.received = data

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()


class Sender:
    def __init__(self, stream: Stream, ports: dict[int, int]) -> None:
        self.stream, self.ports, self.metadata_node = stream, ports, stream.node
        self.samples: list[Sample] = []
        self.pending: deque[Sample] = deque()
        self.transport: asyncio.Transport | None = None
        if stream.request:
            self.frames = [messages.frame(stream.request)]
        else:
            self.frames = [
                messages.frame(messages.produce_request(stream.topic, stream.partition, batch))
                for batch in messages.batches(stream.value_bytes)
            ]

    def send(self, due_at: float) -> None:
        now = time.monotonic()
        sample = Sample(now, now - due_at, len(self.samples) % len(self.frames))
        self.samples.append(sample)
        self.pending.append(sample)
        if self.transport and not self.transport.is_closing():
            self.transport.write(self.frames[sample.variant])

    def complete(self, response: bytes, now: float) -> bool:
        """Completes the oldest request, unless the response is an error."""
        if self.stream.request:
            # It starts with an error code or a throttle time.
            offset = None if any(response[:2]) else -1
        else:
            offset = messages.produced_offset(response)
        if offset is not None:
            sample = self.pending.popleft()
            sample.done_at, sample.offset = now, offset
        return offset is not None

    async def stay_connected(self) -> None:
        await asyncio.sleep(self.stream.delay_seconds)
        while True:
            if node := await self.find_node():
                with contextlib.suppress(OSError):
                    await self.use_node(node)
            await asyncio.sleep(CHECK_SECONDS if self.is_overdue() else RETRY_SECONDS)

    def is_overdue(self) -> bool:
        return bool(self.pending) and time.monotonic() > self.pending[0].sent_at + TIMEOUT_SECONDS

    async def use_node(self, node: int) -> None:
        """Returns after an error, or when a request is overdue and another node leads."""
        connect = asyncio.get_running_loop().create_connection
        self.transport, link = await connect(lambda: Link(self), "127.0.0.1", self.ports[node])
        self.transport.write(b"".join(self.frames[sample.variant] for sample in self.pending))
        while not link.ended.is_set():
            try:
                async with asyncio.timeout(CHECK_SECONDS):
                    await link.ended.wait()
            except TimeoutError:
                if self.is_overdue() and await self.find_node() not in (node, None):
                    link.ended.set()
        self.transport.abort()

    async def find_node(self) -> int | None:
        if self.stream.request or len(self.ports) == 1:
            return self.stream.node
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                port = self.ports[self.metadata_node]
                reader, writer = await asyncio.open_connection("127.0.0.1", port)
                with contextlib.closing(writer):
                    writer.write(messages.frame(messages.metadata_request(self.stream.topic)))
                    response = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        except OSError, EOFError:
            self.metadata_node = self.metadata_node % len(self.ports) + 1
            return None
        partition = messages.decode_metadata(Response(response[4:]))[1].get(self.stream.partition)
        return partition.leader if partition and partition.leader in self.ports else None


async def send_on_schedule(senders: list[Sender], should_stop: StopCheck) -> None:
    began_at = time.monotonic()
    # The streams are staggered, so that their requests do not arrive in bursts.
    schedule = sorted(
        (began_at + it.stream.delay_seconds + index / len(senders) / it.stream.per_second, index)
        for index, it in enumerate(senders)
    )
    async with asyncio.TaskGroup() as group:
        connections = [group.create_task(sender.stay_connected()) for sender in senders]
        while not should_stop():
            await asyncio.sleep(schedule[0][0] - time.monotonic())
            while schedule[0][0] <= time.monotonic():
                due_at, index = schedule[0]
                senders[index].send(due_at)
                heapq.heapreplace(schedule, (due_at + 1 / senders[index].stream.per_second, index))
        for _ in range(int(DRAIN_SECONDS / RETRY_SECONDS)):
            if any(sender.pending for sender in senders):
                await asyncio.sleep(RETRY_SECONDS)
        for connection in connections:
            connection.cancel()


def run(senders: list[Sender], should_stop: StopCheck) -> list[list[Sample]]:
    """Returns each sender's samples. Its priority keeps busy brokers from delaying the client."""
    os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    asyncio.run(send_on_schedule(senders, should_stop))
    return [sender.samples for sender in senders]
