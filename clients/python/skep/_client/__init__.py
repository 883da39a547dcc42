"""The client of Skep's HTTPS API.

    client.py  settings.py                          Client, and where it finds its cluster
    transport.py  items.py  children.py             the transport of _caller/: calls, streams, maps
    sandboxes.py  hold.py  held.py  sandbox.py      instances that a client holds
    session.py  request.py  pool.py  connection.py  HTTP/1.1, with repeats and a connection pool
    waiting.py                                      blocks the thread, or waits on an event loop

docs/guides/clients.md is the manual.

`skep` finds the public names in this module.
"""

from .._caller.aliases import Command, Duration, Output, Trace
from .._caller.errors import (
    Busy,
    Canceled,
    Crashed,
    Denied,
    Error,
    Failed,
    Gone,
    Invalid,
    NotEnded,
    Timeout,
    Unknown,
    Unreachable,
)
from .._caller.function import Function
from .._caller.invocation import Invocation
from .._caller.map import AsyncMap, Map
from .._caller.progress import Progress
from .._caller.results import File, Response
from .._caller.stream import AsyncStream, Stream
from .client import Client, attach, function, invocation
from .handlers import Context, Final
from .held import Held
from .hold import Notice
from .process import Completed, Process
from .sandbox import Sandbox
from .sandboxes import SandboxInfo, Saved
from .tunnels import Tunnel
from .version import __version__

__all__ = [
    "AsyncMap",
    "AsyncStream",
    "Busy",
    "Canceled",
    "Client",
    "Command",
    "Completed",
    "Context",
    "Crashed",
    "Denied",
    "Duration",
    "Error",
    "Failed",
    "File",
    "Final",
    "Function",
    "Gone",
    "Held",
    "Invalid",
    "Invocation",
    "Map",
    "NotEnded",
    "Notice",
    "Output",
    "Process",
    "Progress",
    "Response",
    "Sandbox",
    "SandboxInfo",
    "Saved",
    "Stream",
    "Timeout",
    "Trace",
    "Tunnel",
    "Unknown",
    "Unreachable",
    "__version__",
    "attach",
    "function",
    "invocation",
]
