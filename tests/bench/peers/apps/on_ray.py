"""Ray Serve's deployments. Its throughput mode needs async methods that do not block, so the model runs in threads."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import work
from ray import serve
from starlette.responses import JSONResponse, StreamingResponse


class Echo:
    async def __call__(self, request):
        if request.scope["path"].endswith("/tokens"):
            return StreamingResponse(work.tokens(), media_type="text/plain")
        return JSONResponse(work.answer((await request.json())["text"]))

    async def array(self, values):
        return -values


class Embed:
    def __init__(self, threads=work.THREADS):
        self.model, self.threads = work.Model(), ThreadPoolExecutor(threads)

    async def embed(self, texts):
        return await asyncio.get_running_loop().run_in_executor(self.threads, self.model.embed, texts)

    @serve.batch(max_batch_size=work.BATCH_MAX)
    async def batch(self, texts):
        return await self.embed(texts)

    async def __call__(self, request):
        text = (await request.json())["text"]
        return JSONResponse(await self.batch(text) if request.scope["path"].endswith("/batch") else (await self.embed([text]))[0])
