"""A chat app in front of a model server. The `openai` package reads OPENAI_BASE_URL, which skep.yaml sets."""

from collections.abc import AsyncIterator

from fastapi import FastAPI
from fastapi.responses import StreamingResponse
from openai import AsyncOpenAI

app = FastAPI()
model = AsyncOpenAI()


async def reply(question: str, tokens: int) -> AsyncIterator[str]:
    messages = [{"role": "user", "content": question}]
    stream = await model.chat.completions.create(model="llama", messages=messages, max_tokens=tokens, temperature=0, stream=True)
    async with stream:  # When the browser leaves, this closes the request to the model.
        async for chunk in stream:
            if chunk.choices and chunk.choices[0].delta.content:
                yield chunk.choices[0].delta.content


@app.get("/")
async def chat(question: str = "Hello", tokens: int = 256) -> StreamingResponse:
    return StreamingResponse(reply(question, tokens), media_type="text/plain")
