"""Skep's handlers."""

import work


def echo(body):
    return work.answer(body["text"])


async def tokens(body):
    async for token in work.tokens():
        yield token


def array(values):
    return -values


class Embed:
    def __init__(self):
        self.model = work.Model()

    def one(self, body):
        return self.model.embed([body["text"]])[0]

    def batch(self, bodies):
        return self.model.embed([body["text"] for body in bodies])
