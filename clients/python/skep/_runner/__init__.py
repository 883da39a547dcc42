"""The Python runner. agent/runners/python/skep_runner.py imports this package as skep_runner._runner, and calls main.main.

A handler is a function of one payload, or of a payload and a context:

    def resize(payload): ...
    def resize(payload: bytes, context): ...
    async def resize(payload): ...

The payload is the input decoded from JSON (None when it is empty), in UTF-8, with a byte-order mark
or without, or in UTF-16; or the input's bytes when it is not JSON; always bytes when the parameter is
annotated with `bytes`. A second parameter without a default, or any parameter called `context`, gets
the Context. bytes, bytearray and memoryview results are the output as they are; everything else is
encoded as JSON (signature.py and _caller/encoding.py have the rules). An exception makes the invocation fail
with its type, its message and the lines of the function's own code; the traceback goes to the log. After
a skep.Final no further attempt is made:

    import skep
    def resize(payload):
        raise skep.Final("there is no such picture")

A parameter annotated with `BinaryIO` gets a file, and a result may be a file: large.py.

A handler that yields, plain or async, streams its output: stream.py.

A web function's handler may also be a WSGI or ASGI application: web.py.

The manifest's `arguments` and `batch` change how it is called: named.py and batch.py.

`import skep` also calls other functions: api.py, over transport.py.

The handler's module may define hooks around a memory snapshot, plain functions without parameters:

    def before_snapshot(): ...   # all is loaded: close what cannot be carried, such as connections
    def after_restore(): ...     # in each instance made from it, before its first invocation

The class of a handler CLASS.METHOD may have them as methods.
When before_snapshot fails, no snapshot is made; an instance whose after_restore fails is given up.
Before after_restore SKEP_INSTANCE and SKEP_NODE are the new instance's, after-fork hooks have run, and the
generators of snapshot_reseed.py are its own, also in the function's other Python processes. Where the
module has skep_restored(entropy: bytes, unix_us: int), that comes first and reseeds its own generators.
A function that keeps another program running gets a snapshot only if it has one of these two hooks.

SIGTERM comes when the instance is to end, in a handler that has not returned though its invocation is
over, too. The module may have its own handler for it. Without one it ends such an invocation by a
SystemExit, so that `finally` and `with` do their work; soon after comes SIGKILL.

Standard library only, Python 3.10. The protocol is common/runner/runner_protocol.h. With one invocation at
a time the handler runs on the main thread; with more (SKEP_CONCURRENCY), on that many threads, or,
when it is `async def`, all on one event loop, which is that of its set-up (loop.py).
"""
