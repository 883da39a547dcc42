"""A user's program for the type checkers. Each line with an ignore comment must be an error, since strict mode reports an unused one."""

# pyright: strict, reportUnnecessaryTypeIgnoreComment=true
from __future__ import annotations

from collections.abc import Iterator

import skep

app = skep.App("typed", image=skep.Image.debian_slim().pip_install("numpy"))


@app.function(gpu="any", secrets=[skep.Secret.from_name("keys")])
@skep.concurrent(max_inputs=2)
def square(number: int, *, twice: bool = False) -> int:
    return number * number * (1 + twice)


@app.function()
async def shout(text: str) -> str:
    return text.upper()


@app.cls()
class Model:
    @skep.enter()
    def load(self) -> None:
        self.weight = 2.0

    @skep.method()
    def predict(self, value: float) -> float:
        return self.weight * value


async def right() -> tuple[int, int, Iterator[int], str, str, str, float]:
    return (square.remote(3, twice=True), square.spawn(3).get(timeout=1), square.map([1]), shout.remote("a"), await shout.remote.aio("a"),
            await shout.local("a"), Model().predict.remote(1.0))


async def stores() -> tuple[str, bytes, str, int | None, list[str], bytes, bool]:
    volume = skep.Volume.from_name("models")
    async with volume.batch_upload.aio(force=True) as batch:
        batch.put_file("weights", "/v1/weights")
    with app.run(), skep.Dict.ephemeral() as seen, await skep.Sandbox.create.aio(timeout=60) as box:
        return (box.exec("date").stdout.read(), box.exec("date", text=False).stdout.read(), box.url(8000), skep.attach(box.id).poll(),
                [entry.path for entry in await volume.listdir.aio("/")], b"".join(volume.read_file("a")), seen.put(1, 2, skip_if_exists=True))


async def wrong() -> str:
    skep.Sandbox.create(timeout="1m")  # type: ignore
    await skep.Sandbox.create().exec.aio(["date"])  # type: ignore
    await skep.Volume.from_name("models").listdir.aio("/", deep=True)  # type: ignore
    app.run(detach="yes")  # type: ignore
    square.remote("3")  # type: ignore
    square.remote(3, thrice=True)  # type: ignore
    square.spawn()  # type: ignore
    await shout.remote.aio(1)  # type: ignore
    Model().predict.remote("a")  # type: ignore
    app.function(gpus="any")  # type: ignore
    return square.remote(3)  # type: ignore
