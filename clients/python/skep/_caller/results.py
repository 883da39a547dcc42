"""Files and responses that handlers return."""

from __future__ import annotations

import os
from collections.abc import Mapping

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import IO


def File(path: str | os.PathLike[str], *, delete: bool = False) -> IO[bytes]:
    """The content of the file at `path`, as a handler's result.

    With `delete`, the file's space is freed once the content is sent.

    Example:
        def handle(payload):
            return skep.File(render(payload), delete=True)
    """
    file = open(path, "rb")
    if delete:
        os.unlink(path)
    return file


class Response:
    """The result of a web function's handler, with a status and headers.

    `body` is text, bytes, a generator, a file, None for no body, or a value for JSON. `headers` is
    a mapping, or a list of pairs in which a name may repeat.

    Example:
        def handle(order):
            return skep.Response({"id": 7}, status=201, headers={"Location": "/orders/7"})
    """

    __module__ = "skep"
    is_skep_response = True  # The runner also knows the class of another copy of skep by this.

    def __init__(
        self,
        body: object = None,
        status: int = 200,
        headers: Mapping[str, object] | Iterable[tuple[str, object]] = (),
    ) -> None:
        self.body = body
        self.status = status
        self.headers = list(headers.items() if isinstance(headers, Mapping) else headers)
