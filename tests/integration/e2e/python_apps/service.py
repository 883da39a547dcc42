"""A class that serves methods and HTTP from one instance, which starts from a memory snapshot, and the other kinds of web function."""

import http.server
import os
import threading

import skep

app = skep.App("service")
GREETING = "hello"


@app.cls(cpu=0.1, max_containers=1, enable_memory_snapshot=True, secrets=[skep.Secret.from_name("Service-Keys", required_keys=["COLOR"])])
class Model:
    @skep.enter(snap=True)
    def load(self):
        self.stages = ["load"]

    @skep.enter()
    def connect(self):
        self.stages.append(os.environ["COLOR"])

    @skep.method()
    def note(self, word):
        if isinstance(word, bytes):
            return len(word)
        self.stages.append(word)
        return self.stages

    @skep.asgi_app(requires_proxy_auth=False)
    def page(self):
        async def application(scope, receive, send):
            if scope["type"] == "lifespan":
                await receive()
                self.stages.append("lifespan")
                await send({"type": "lifespan.startup.complete"})
                return await receive()
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await send({"type": "http.response.body", "body": " ".join(self.stages).encode()})

        return application


@app.function(cpu=0.1)
@skep.wsgi_app()
def front():
    def application(environ, start_response):
        start_response("200 OK", [])
        return [f"{GREETING} {Model().page.get_web_url()}".encode()]

    return application


@app.function(cpu=0.1)
@skep.web_server(8123, label="plain-server", requires_proxy_auth=False)
def server():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            large = self.path.endswith("large")
            self.wfile.write(b"%d" % Model().note.remote(bytes(9 << 20)) if large else Model().note.remote("server")[-1].encode())

    threading.Thread(target=http.server.HTTPServer(("127.0.0.1", 8123), Handler).serve_forever, daemon=True).start()


@app.function(cpu=0.1, schedule=skep.Cron("0 0 1 1 *"))
def yearly():
    pass
