"""WSGI applications (PEP 3333). Each request has a thread."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable
from urllib.parse import unquote_to_bytes

from . import base, lazy, web_closing, web_http as http
from .web import Application

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context

CONSTANTS = {
    "SERVER_PROTOCOL": "HTTP/1.1",
    "wsgi.version": (1, 0),
    "wsgi.multithread": base.concurrency_of(os.environ) > 1,
    "wsgi.multiprocess": True,
    "wsgi.run_once": False,
    "wsgi.input_terminated": True,
}
KEYS = {"content-type": "CONTENT_TYPE", "content-length": "CONTENT_LENGTH"}


def environ_of(request: http.Request, context: Context) -> dict[str, Any]:
    scheme, host, port, client = http.origin_of(request)
    root = http.root_of(request).encode().decode("latin-1")
    environ = {
        **CONSTANTS,
        "REQUEST_METHOD": request.method,
        "SCRIPT_NAME": root,
        "PATH_INFO": unquote_to_bytes(request.raw_path).decode("latin-1")[len(root) :],
        "QUERY_STRING": request.raw_query.decode("latin-1"),
        "SERVER_NAME": host,
        "SERVER_PORT": str(port),
        "REMOTE_ADDR": client,
        "wsgi.url_scheme": scheme,
        "wsgi.input": io.BytesIO(request.body) if request.upload is None else io.BufferedReader(request.upload),
        "wsgi.errors": sys.stderr,
        "skep.context": context,
    }
    for name, value in request.headers.items():
        if "_" not in name:  # x_forwarded_for would pass for x-forwarded-for.
            environ[KEYS.get(name) or "HTTP_" + name.upper().replace("-", "_")] = value
    return environ


class Exchange:
    def __init__(self, request: http.Request, context: Context) -> None:
        self.context, self.reply = context, http.Reply(request, context)
        self.whole: bytes | None = None  # the body, if one part is all of it
        self.is_single = False

    def start_response(self, status: str, headers: list[Any], exc_info: tuple[Any, ...] | None = None) -> Callable[..., Any]:
        if exc_info is not None and self.reply.begun:
            raise exc_info[1].with_traceback(exc_info[2])
        self.reply.start(int(status[:3]), [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers])
        self.whole = None
        return self.write

    def write(self, data: bytes) -> None:
        if not isinstance(data, base.BINARY):
            raise TypeError(f"a WSGI application must give bytes, not {type(data).__name__}")
        if self.reply.status is None and data:
            raise RuntimeError("the WSGI application gave a body before it called start_response")
        if not self.reply.begun and self.whole is None and (self.is_single or len(data) == self.reply.length):
            self.whole = bytes(data)
        elif data and self.whole is None:
            self.reply.send(self.context, bytes(data))

    def send_whole(self) -> None:
        data, self.whole = self.reply.last(self.whole or b""), None
        lazy.stream.of(self.context).send(data, self.reply.kind)

    def close(self, body: Any, is_complete: bool) -> None:
        """The client of a complete response does not wait for the application's close()."""
        if not is_complete or not self.reply.is_http or self.reply.begun:
            body.close()
        elif len(self.whole or b"") + sum(map(len, self.reply.lines)) <= http.RESULT_BYTES_MAX:
            with web_closing.if_slow(self.send_whole):
                body.close()
        else:
            try:
                self.send_whole()
            finally:
                body.close()

    def run(self, application: Callable[..., Any], environ: dict[str, Any]) -> Any:
        body = application(environ, self.start_response)
        is_complete = False
        try:
            self.is_single = type(body) in (list, tuple) and len(body) == 1
            for data in body:
                self.write(data)
                if self.reply.begun and not self.reply.has_body:
                    break
            is_complete = self.reply.status is not None
        finally:
            if hasattr(body, "close"):
                self.close(body, is_complete)
        if self.reply.status is None:
            raise RuntimeError("the WSGI application never called start_response")
        return self.reply.end(self.context, self.whole or b"")


class WsgiHandler(Application):
    def call(self, data: bytes, context: Context) -> Any:
        if self.is_plain(context):
            return super().call(data, context)
        request = context._http = http.Request(data, context)
        exchange = Exchange(request, context)
        try:
            return exchange.run(self.function, environ_of(request, context))
        except Exception as error:
            if context._stream is not None and context._stream.failure is not None:
                return base.Output(b"", exchange.reply.kind)  # The stream's failure is the result.
            return exchange.reply.server_error(error)
