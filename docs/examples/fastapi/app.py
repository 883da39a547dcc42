"""An ordinary FastAPI application with a JSON route, an event stream and a WebSocket."""

import asyncio
from collections.abc import AsyncIterator

from fastapi import FastAPI, WebSocket
from fastapi.responses import StreamingResponse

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
