"""A web function that answers with the headers which it, or the function `open`, has got."""

import json
import os
import urllib.request


async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        return
    text = repr(scope["headers"]).encode()
    message = await receive()
    if scope["type"] == "websocket":
        await send({"type": "websocket.accept"})
        await send({"type": "websocket.send", "bytes": text})
        return
    if scope["path"] == "/nested":
        headers = json.loads(message["body"])
        request = urllib.request.Request(os.environ["SKEP_URL_OPEN"], headers=headers)
        with urllib.request.urlopen(request) as response:
            text = response.read()
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": text})
