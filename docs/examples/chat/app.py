"""A chat app in front of a model server. Deploy the function `llama` of docs/guides/model-servers.md first.

    skep deploy app.py
"""

from collections.abc import AsyncIterator
from typing import Any

import skep

app = skep.App("chat", image=skep.Image.debian_slim().pip_install("fastapi", "openai"))


@app.function(env={"OPENAI_BASE_URL": "$SKEP_URL_LLAMA/v1", "OPENAI_API_KEY": "unused"}, block_network=True, manifest={"calls": ["llama"]})
@skep.concurrent(max_inputs=64)
@skep.asgi_app(label="chat")
def site() -> Any:
    from fastapi import FastAPI
    from fastapi.responses import StreamingResponse
    from openai import AsyncOpenAI

    web = FastAPI()
    model = AsyncOpenAI()

    async def reply(question: str, tokens: int) -> AsyncIterator[str]:
        messages = [{"role": "user", "content": question}]
        stream = await model.chat.completions.create(model="llama", messages=messages, max_tokens=tokens, temperature=0, stream=True)
        async with stream:  # When the browser leaves, this closes the request to the model.
            async for chunk in stream:
                if chunk.choices and chunk.choices[0].delta.content:
                    yield chunk.choices[0].delta.content

    @web.get("/")
    async def chat(question: str = "Hello", tokens: int = 256) -> StreamingResponse:
        return StreamingResponse(reply(question, tokens), media_type="text/plain")

    return web
