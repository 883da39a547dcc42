"""Frames to and from the agent (common/runner/runner_protocol.h)."""

from __future__ import annotations

import _socket  # The module socket would slow each start.
import os
import threading

from . import lazy
from .base import (
    ANSWER, ASK_EXTRA_BYTES, CREDIT, FLAG_FIRST, FLAG_MORE, FLAG_NAMED, FRAMES_OPEN_MAX, FRAME_BYTES_MAX, HEADER, INVOKE, INVOKE_FLAGS, INVOKE_TRACED, NAME, OK,
    PACKET_DATA_MAX, ProtocolError, READY, TRACE_COLD, TRACE_HEAD, TRACE_PARENT_BYTES, TRACE_SCHEDULED, log,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .base import Frame, Name


def take_trace(name: Name | None, data: memoryview) -> tuple[tuple[Any, ...], memoryview]:
    """Moves the trace (common/runner/runner_trace.h) from the data to the name."""
    size, queue_us, flags = TRACE_HEAD.unpack_from(data) if len(data) >= TRACE_HEAD.size else (0, 0, 0)
    start, end = TRACE_HEAD.size + (8 if flags & TRACE_SCHEDULED else 0), 2 + size
    scheduled_ms = int.from_bytes(data[TRACE_HEAD.size : start], "little")
    if name is None or end > len(data) or not (start + TRACE_PARENT_BYTES <= end or scheduled_ms and start == end):
        raise ProtocolError("traced packet lacks its name or its trace")
    waited = (queue_us, bool(flags & TRACE_COLD)) if start < end else (None, None)
    return (*name, str(data[start:end], "latin-1"), *waited, scheduled_ms), data[end:]


class Frames:
    """Assembles frames from packets: the twin of common/runner/runner_frames.c."""

    def __init__(self) -> None:
        self.open: dict[tuple[int, int], list[Any]] = {}  # (type, id) -> [status, arg, bytearray, name]; oldest first

    def take(self, packet: memoryview) -> Frame | None:
        """Takes one packet; (type, status, id, arg, data, name) when it ends a frame, else None.

        The status of an INVOKE has its INVOKE_FLAGS above its own 16 bits. Its name is the two halves of the invocation's ID, and
        behind them, if it has a trace: the trace context, queue_us, cold and scheduled_ms.
        """
        if len(packet) < HEADER.size:
            raise ProtocolError(f"{len(packet)} bytes are shorter than the header")
        kind, flags, status, size, ident, arg = HEADER.unpack_from(packet)
        data = packet[HEADER.size:]
        if traced := kind == INVOKE_TRACED:
            kind = INVOKE
        elif not READY <= kind <= CREDIT:
            raise ProtocolError(f"packet has unknown type {kind}")
        if flags & INVOKE_FLAGS and kind != INVOKE:
            raise ProtocolError(f"packet has unknown flags {flags:#x}")
        if size > PACKET_DATA_MAX or size != len(data):
            raise ProtocolError(f"packet says {size} data bytes and has {len(data)}")
        name = None
        if flags & FLAG_NAMED:
            if kind != INVOKE or not flags & FLAG_FIRST or size < NAME.size:
                raise ProtocolError(f"packet of type {kind} has no name")
            name, data = NAME.unpack_from(data), data[NAME.size:]
        if traced:
            name, data = take_trace(name, data)
        if flags & INVOKE_FLAGS and kind == INVOKE:
            status |= (flags & INVOKE_FLAGS) << 16
        key = (kind, ident)
        if flags & FLAG_FIRST:
            self.open.pop(key, None)
            if not flags & FLAG_MORE:
                return kind, status, ident, arg, bytes(data), name
            if len(self.open) == FRAMES_OPEN_MAX:
                del self.open[next(iter(self.open))]
            self.open[key] = [status, arg, bytearray(), name]
        frame = self.open.get(key)
        if frame is None:
            raise ProtocolError(f"packet continues frame {ident}, which was never started")
        if len(frame[2]) + len(data) > FRAME_BYTES_MAX + (ASK_EXTRA_BYTES if kind == ANSWER else 0):
            del self.open[key]
            raise ProtocolError(f"frame {ident} is over the limit of {FRAME_BYTES_MAX} bytes")
        frame[2] += data
        if flags & FLAG_MORE:
            return None
        del self.open[key]
        return kind, frame[0], ident, frame[1], bytes(frame[2]), frame[3]

    def drop(self, kind: int, ident: int) -> bool:
        return self.open.pop((kind, ident), None) is not None


class Channel:
    """Whole frames in and out of descriptor 3. One thread at a time receives; any may send."""

    def __init__(self, fd: int) -> None:
        self.sock = _socket.socket(fileno=fd)
        if self.sock.type != _socket.SOCK_SEQPACKET:
            raise OSError(f"descriptor {fd} is not a SOCK_SEQPACKET socket")
        self.sock.setblocking(True)
        os.set_inheritable(fd, False)
        self.frames = Frames()
        self.lock = threading.Lock()
        self.reading = threading.RLock()
        # One byte more than a packet may have, so that a longer one shows.
        self.packet = memoryview(bytearray(HEADER.size + PACKET_DATA_MAX + 1))

    def _ended(self) -> bool:
        """An empty packet and the end of the channel look alike to recv."""
        import select

        poller = select.poll()
        poller.register(self.sock, select.POLLRDHUP)
        return bool(poller.poll(0))

    def receive(self, flags: int = 0) -> Frame | None:
        """The next frame; None at the end of the channel.

        With MSG_DONTWAIT, BlockingIOError when there is none.
        """
        while True:
            try:
                with self.reading:
                    size = self.sock.recv_into(self.packet, 0, flags)
                    if size == 0 and self._ended():
                        return None
                    frame = self.frames.take(self.packet[:size])
            except ConnectionError:
                return None
            except ProtocolError as error:
                log(f"packet ignored: {error}")
                continue
            if frame is not None:
                if frame[0] < ANSWER:
                    return frame
                if frame[0] == ANSWER:
                    lazy.asks.on_answer(frame)
                else:
                    lazy.stream.on_frame(frame)

    def send(self, kind: int, ident: int = 0, arg: int = 0, status: int = OK, data: bytes | memoryview = b"") -> None:
        with self.lock:
            if len(data) <= PACKET_DATA_MAX:
                header = HEADER.pack(kind, FLAG_FIRST, status, len(data), ident, arg)
                self._send_packet(header, data)
                return
            view = memoryview(data)
            for at in range(0, len(view), PACKET_DATA_MAX):
                part = view[at : at + PACKET_DATA_MAX]
                flags = FLAG_FIRST if at == 0 else 0
                if at + len(part) < len(view):
                    flags |= FLAG_MORE
                self._send_packet(HEADER.pack(kind, flags, status, len(part), ident, arg), part)

    def _send_packet(self, header: bytes, data: bytes | memoryview) -> None:
        try:
            self.sock.sendmsg((header, data))
        except (BrokenPipeError, ConnectionError):
            self.interrupt()

    def interrupt(self) -> None:
        """Makes receive answer None once what had arrived is read."""
        try:
            self.sock.shutdown(_socket.SHUT_RD)
        except OSError:
            pass
