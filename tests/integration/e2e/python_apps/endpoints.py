"""FastAPI endpoints beside methods, with only Python packages. It also runs on an agent without root."""

import json
import os
import pathlib
import urllib.parse
import urllib.request

import skep

image = skep.Image.debian_slim().pip_install("fastapi").add_local_dir("data", "/root/data")
app = skep.App("endpoints", image=image)
with image.imports():
    import fastapi


@app.cls(cpu=0.1, max_containers=1)
class Words:
    @skep.enter()
    def load(self):
        self.word, self.load_id = (pathlib.Path(__file__).parent / "data/word.txt").read_text().strip(), os.urandom(4).hex()

    @skep.method()
    def loaded(self):
        return self.load_id

    @skep.fastapi_endpoint(requires_proxy_auth=False)
    def repeat(self, times: int):
        return [self.word * times, self.load_id]

    @skep.fastapi_endpoint(method="POST", requires_proxy_auth=False)
    async def shout(self, body: dict):
        return fastapi.responses.JSONResponse([body["text"].upper(), self.load_id])


def fetch(url, body=None):
    parts = urllib.parse.urlsplit(url)
    local = parts._replace(netloc=f"127.0.0.1:{parts.port}").geturl()
    request = urllib.request.Request(local, body, {"Host": parts.netloc, "Content-Type": "application/json"})
    return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120))


@app.local_entrypoint()
def main():
    load_id = Words().loaded.remote()
    assert fetch(Words().repeat.get_web_url() + "/?times=2") == ["skepskep", load_id]
    assert fetch(Words().shout.get_web_url(), b'{"text": "hi"}') == ["HI", load_id]
    print("PASS")
