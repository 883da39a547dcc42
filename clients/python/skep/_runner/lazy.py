"""`lazy.NAME` imports that module of the runner at its first use. The runner has no bytecode, so each start would pay for compiling it."""

# mypy: implicit-reexport

import importlib.util

TYPE_CHECKING = False
if TYPE_CHECKING:
    from . import (  # noqa: F401
        api, arrays, asks, async_runner, batch, borrowed, children, current, encoding, failure, files, imports, inputs, items, large, layer, loop,
        map_children, named, signature, snapshot, stream, threads, timeout, variables, web, web_asgi, web_plain, web_socket, web_upload, web_wsgi,
    )
else:
    def __getattr__(name: str) -> object:
        if name.startswith("_") or importlib.util.find_spec(f".{name}", __package__) is None:  # Libraries probe all loaded modules.
            raise AttributeError(name)
        module = globals()[name] = importlib.import_module(f".{name}", __package__)
        return module
