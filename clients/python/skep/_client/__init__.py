"""The client of Skep's HTTPS API. docs/guides/clients.md is its manual.

client.py settings.py Client, and where it finds its cluster transport.py items.py children.py the
transport of _caller/: calls, streams, maps sandboxes.py hold.py held.py sandbox.py instances that a
client holds session.py request.py pool.py connection.py HTTP/1.1, with repeats and a connection
pool waiting.py blocks the thread, or waits on an event loop

`skep` finds the public names in this module. So does the runner of an older node.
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
from .version import __version__

# isort: split
# The short names by which _cli/ and app/ still know the parts of the client.
from .._caller.console import explain as _explain, printable as _printable
from .._caller.options import seconds_of as _seconds
from .._caller.waiting import run as _run
from .connection import Connection as _Connection, Deadline as _Deadline
from .limits import PAYLOAD_BYTES_MAX as _PAYLOAD_BYTES_MAX
from .request import (
    Request as _Request,
    is_transient as _passes,
    path_part as _path_part,
    refusal_of as _refusal,
)
from .settings import (
    Given as _Given,
    Settings as _Settings,
    environment_proxy as _environment_proxy,
    is_loopback as _is_loopback,
    read_saved as _saved,
    read_text as _read_text,
    saved_ca as _saved_ca,
    web_file as _web_file,
)
from .waiting import BLOCKING as _BLOCKING, LOOP as _LOOP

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
    "Unknown",
    "Unreachable",
    "__version__",
    "attach",
    "function",
    "invocation",
    "_explain",
    "_printable",
    "_seconds",
    "_run",
    "_Connection",
    "_Deadline",
    "_PAYLOAD_BYTES_MAX",
    "_Request",
    "_passes",
    "_path_part",
    "_refusal",
    "_Given",
    "_Settings",
    "_environment_proxy",
    "_is_loopback",
    "_saved",
    "_read_text",
    "_saved_ca",
    "_web_file",
    "_BLOCKING",
    "_LOOP",
]
