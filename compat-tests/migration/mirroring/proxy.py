"""A proxy on loopback in front of the nodes of a source, which holds requests back or changes them and their answers.

The nodes advertise it, so every client passes it. A request says whether it is the mirror's.
"""

import queue
import socket
import struct
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from harness.broker import Broker, free_ports

API_VERSIONS = 18
FETCH, LIST_OFFSETS, OFFSET_FETCH, LIST_GROUPS, WRITE_MARKERS = 1, 2, 9, 16, 27
DESCRIBE_ACLS, DESCRIBE_CONFIGS, DESCRIBE_QUOTAS, LIST_CONFIG_RESOURCES = 29, 32, 48, 74
# The host and port for the next connection.
Goal = Callable[[], tuple[str, int]]


class Request(NamedTuple):
    """A request without its size. `body` is where that begins, in a version with tagged fields."""

    key: int
    version: int
    is_mirror: bool
    body: int
    frame: bytes


class Hold:
    """The chosen requests wait until the release."""

    def __init__(self, is_chosen: Callable[[Request], bool]) -> None:
        self.is_chosen = is_chosen
        self.held: list[Request] = []
        self.released = threading.Event()


class Proxy:
    """`on_request` and `on_answer` return the frame to pass on."""

    def __init__(self) -> None:
        self.on_request: Callable[[Request], bytes] = lambda request: request.frame
        self.on_answer: Callable[[Request, bytes], bytes] = lambda _, answer: answer
        self._holds: list[Hold] = []
        self._listeners: list[socket.socket] = []

    def stand_before(self, node: Broker) -> str:
        """Returns the address that a node, which does not run yet, will advertise."""
        address = self.forward_to(lambda: (node.host, node.port))
        node.settings["advertised.listeners"] = f"PLAINTEXT://{address}"
        return address

    def forward_to(self, goal: Goal) -> str:
        """Returns a new address that leads to `goal`."""
        host, (port,) = goal()[0], free_ports(1)
        self._listeners.append(socket.create_server((host, port)))
        threading.Thread(target=self._accept, args=(self._listeners[-1], goal), daemon=True).start()
        return f"{host}:{port}"

    def hold(self, is_chosen: Callable[[Request], bool]) -> Hold:
        """Holds requests back from now on, in place of the hold before. What that has caught waits for its release."""
        self._holds.append(Hold(is_chosen))
        return self._holds[-1]

    def serve_only(self, newest: Mapping[int, int]) -> None:
        """Tells Ottla's clients that the source has only these APIs, up to these versions."""
        def on_answer(request: Request, answer: bytes) -> bytes:
            if request.key != API_VERSIONS or request.version < 3 or not request.frame.startswith(b"ottla", 10):
                return answer
            # A count of one byte, and seven bytes for each API.
            served = [struct.unpack_from(">hhh", answer, 7 + 7 * place) for place in range(answer[6] - 1)]
            kept = [struct.pack(">hhhx", key, low, min(high, newest[key]))
                    for key, low, high in served if key in newest]
            return answer[:6] + bytes([len(kept) + 1]) + b"".join(kept) + bytes(5)

        self.on_answer = on_answer

    def close(self) -> None:
        """Takes no more connections. The others end with their nodes."""
        for hold in self._holds:
            hold.released.set()
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, goal: Goal) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(listener.accept()[0], goal), daemon=True).start()

    def _serve(self, client: socket.socket, goal: Goal) -> None:
        with suppress(OSError), client, socket.create_connection(goal()) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            asked: queue.SimpleQueue[Request] = queue.SimpleQueue()
            threading.Thread(target=_pump, daemon=True,
                             args=(server, client, lambda answer: self.on_answer(asked.get(), answer))).start()
            _pump(client, server, lambda frame: self._admit(frame, asked))

    def _admit(self, frame: bytes, asked: "queue.SimpleQueue[Request]") -> bytes:
        key, version, _, name_bytes = struct.unpack_from(">hhih", frame)
        request = Request(key, version, frame.startswith(b"ottla-mirror-", 10), 10 + name_bytes + 1, frame)
        for hold in self._holds[-1:]:
            if not hold.released.is_set() and hold.is_chosen(request):
                hold.held.append(request)
                hold.released.wait()
        asked.put(request)
        return self.on_request(request)


def _pump(origin: socket.socket, goal: socket.socket, change: Callable[[bytes], bytes]) -> None:
    """Passes frames on until either side ends, and then ends both."""
    try:
        with suppress(OSError), origin.makefile("rb") as frames:
            while frame := _next_frame(frames):
                frame = change(frame)
                goal.sendall(struct.pack(">i", len(frame)) + frame)
    finally:
        for end in (origin, goal):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


def _next_frame(frames: BinaryIO) -> bytes:
    size = int.from_bytes(frames.read(4), "big")
    frame = frames.read(size)
    return frame if len(frame) == size else b""
