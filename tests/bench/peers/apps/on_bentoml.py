"""BentoML's services, without the access log and metrics."""

from pathlib import Path
from typing import AsyncGenerator

import bentoml
import numpy
import work

service = bentoml.service(threads=work.THREADS, logging={"access": {"enabled": False}}, metrics={"enabled": False})


@service
class Echo:
    @bentoml.api
    async def echo(self, text: str) -> dict:
        return work.answer(text)

    @bentoml.api
    async def tokens(self, text: str) -> AsyncGenerator[str, None]:
        async for token in work.tokens():
            yield token

    @bentoml.api
    async def array(self, file: Path, context: bentoml.Context) -> Path:
        """A parameter of the type ndarray would travel as JSON, which is much slower."""
        numpy.save(path := Path(context.temp_dir) / "out.npy", -numpy.load(file))
        return path


@service
class Embed:
    def __init__(self):
        self.model = work.Model()

    @bentoml.api
    def embed(self, text: str) -> dict:
        return self.model.embed([text])[0]

    @bentoml.api(batchable=True, max_batch_size=work.BATCH_MAX)
    def batch(self, text: list[str]) -> list[dict]:
        return self.model.embed(text)
