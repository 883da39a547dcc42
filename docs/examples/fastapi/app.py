"""An ordinary FastAPI application with a JSON route, an event stream and a WebSocket. The last lines make it an App.

Your machine and the nodes need FastAPI (Debian: python3-fastapi).

    skep deploy app.py
"""

import asyncio
from collections.abc import AsyncIterator

from fastapi import FastAPI, WebSocket
from fastapi.responses import StreamingResponse

import skep

app = FastAPI()


@app.get("/")
def greet(name: str = "world") -> dict[str, str]:
    return {"greeting": f"hello, {name}"}


@app.get("/count")
async def count(to: int = 3) -> StreamingResponse:
    async def events() -> AsyncIterator[str]:
        for number in range(1, to + 1):
            yield f"data: {number}\n\n"
            await asyncio.sleep(0.1)

    return StreamingResponse(events(), media_type="text/event-stream")


@app.websocket("/shout")
async def shout(socket: WebSocket) -> None:
    await socket.accept()
    async for text in socket.iter_text():
        await socket.send_text(text.upper())


greeter = skep.App("greeter")


# This key lets the function import the node's packages. To bring its own, pass image=skep.Image.debian_slim().pip_install("fastapi") instead.
@greeter.function(manifest={"packages": {"isolated": "no"}}, enable_memory_snapshot=True, block_network=True)
@skep.concurrent(max_inputs=64)
@skep.asgi_app(label="greeter")
def site() -> FastAPI:
    return app
