"""The app under uvicorn. Skep runs the same file in the row "fastapi"."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor

import work
from fastapi import FastAPI, Request, Response
from fastapi.responses import JSONResponse, StreamingResponse

app = FastAPI(openapi_url=None)
model = work.Model() if os.environ.get("APP") == "Embed" else None
threads = ThreadPoolExecutor(work.THREADS)
waiting = []


@app.post("/echo")
async def echo(request: Request):
    return JSONResponse(work.answer((await request.json())["text"]))


@app.post("/tokens")
async def tokens():
    return StreamingResponse(work.tokens(), media_type="text/plain")


@app.post("/array")
async def array(request: Request):
    return Response(work.pack(-work.unpack(await request.body())))


@app.post("/embed")
async def embed(request: Request):
    texts = [(await request.json())["text"]]
    return JSONResponse((await asyncio.get_running_loop().run_in_executor(threads, model.embed, texts))[0])


def run_batch():
    taken, waiting[:] = waiting[: work.BATCH_MAX], waiting[work.BATCH_MAX :]
    if taken:
        for (_, future), result in zip(taken, model.embed([text for text, _ in taken])):
            future.set_result(result)


@app.post("/batch")
async def batch(request: Request):
    """A batch is whatever has arrived while the last batch ran."""
    loop = asyncio.get_running_loop()
    waiting.append(((await request.json())["text"], future := loop.create_future()))
    loop.call_soon(run_batch)
    return JSONResponse(await future)
