"""Calls, spawns, maps and streams, written once for clients and for functions.

    function.py  invocation.py  stream.py  map.py    the public classes
    errors.py  payloads.py  options.py  trace.py     what they check, encode and raise
    transport.py                                     what they need of a transport
    aio.py  signatures.py  refusals.py               for the methods of Sandbox and of app/

There are two transports: HTTPS (_client/transport.py) and the runner's channel
(_runner/transport.py).

A method whose name begins with an extra `a` is the form for asyncio. Both forms run the same
coroutine, and differ only in how their transport waits.

An instance compiles these modules without bytecode when its function first calls another function.
So they import `typing` only for type checkers, and streams and maps at their first use.
"""
