"""Functions that send requests to their siblings' URLs, and that start other Python processes."""

import asyncio
import concurrent.futures
import multiprocessing
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request

import skep

app = skep.App("siblings")
FETCH = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode(), end='')"


def fetch(url, body=None, **headers):
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=120) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code


def in_child(method, function, *args):
    with concurrent.futures.ProcessPoolExecutor(1, mp_context=multiprocessing.get_context(method)) as pool:
        return pool.submit(function, *args).result()


async def status_line(url):
    parts = urllib.parse.urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, ssl=parts.scheme == "https" or None)
    writer.write(f"GET / HTTP/1.1\r\nHost: {parts.netloc}\r\n\r\n".encode())
    return (await reader.readline()).decode().strip()


def echo(environ, start_response):
    start_response("200 OK", [])
    size = len(environ["wsgi.input"].read())
    return [f"{environ['wsgi.url_scheme']}://{environ['HTTP_HOST']}{environ['PATH_INFO']} {size}".encode()]


@app.function(cpu=0.1)
@skep.wsgi_app(requires_proxy_auth=False)
def opened():
    assert opened.get_web_url() != closed.get_web_url()
    return echo


@app.function(cpu=0.1)
@skep.wsgi_app(requires_proxy_auth=True)
def closed():
    return echo


@app.function(cpu=0.1)
@skep.web_server(8000, requires_proxy_auth=False)
def server():
    with open("/tmp/index.html", "w") as page:
        page.write(in_child("spawn", fetch, opened.get_web_url() + "/server"))
    subprocess.run([sys.executable, "-c", "import siblings"], check=True)
    subprocess.Popen([sys.executable, "-m", "http.server", "8000", "--directory", "/tmp"])


@app.cls(cpu=0.1)
class Client:
    @skep.enter()
    def begin(self):
        self.first = fetch(opened.get_web_url() + "/enter")

    @skep.method()
    def ask(self):
        url = opened.get_web_url()
        return {
            "enter": self.first,
            "upload": fetch(url + "/upload", bytes(5 << 20)),
            "python": subprocess.check_output([sys.executable, "-c", FETCH, url + "/python"], text=True),
            "curl": subprocess.check_output(["curl", "-fsS", url + "/curl"], text=True),
            "spawn": in_child("spawn", fetch, url + "/spawn"),
            "forkserver": in_child("forkserver", fetch, url + "/forkserver"),
            "server": fetch(server.get_web_url()),
            "asyncio": asyncio.run(status_line(url)),
            "closed": fetch(closed.get_web_url()),
            "other host": fetch(url, Host="elsewhere.test"),
        }
