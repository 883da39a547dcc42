#!/usr/bin/env python3
"""A web function beside nginx in front of the same server, and the memory that clients cost who read nothing.

    tests/bench/endpoint_bench.py BUILD [--seconds N] [--clients N] [--megabytes N] [--only rate|stalled|upload]

Prints `name value unit` lines. rate: h2load asks a Node server for 256 bytes, over TLS 1.3 and HTTP/1.1 with 64 connections. nginx has one worker and keeps
its connections to the server. stalled: each client opens an endless stream and reads only its first byte; *_kib is a daemon's growth for each client.
upload: curl sends a file to the function, downloads as much from it, and sends the file directly to the same server; *_kib is how far the upload has raised
a daemon's peak memory above its memory before.
"""
import argparse
import contextlib
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import statistics
import sys
import time
import urllib.parse
from collections.abc import Sequence
from pathlib import Path

import benchlib
import cluster
import web_bench
from benchlib import cpu_seconds, rss_bytes, run, show, wait_for

CONNECTIONS = 64
HOST = "site.localhost"
SERVER = """
const body = Buffer.alloc(256, "x"), piece = Buffer.alloc(16384, "y");
require("http").createServer((request, response) => {
  const pour = () => { while (response.write(piece)); };
  if (request.url === "/endless") response.on("drain", pour).emit("drain");
  else if (request.url === "/upload") {
    let size = 0;
    request.on("data", (data) => size += data.length).on("end", () => response.end(String(size)));
  } else if (request.url.startsWith("/bytes/")) {
    let left = Number(request.url.slice(7));
    response.on("drain", () => {
      for (let more = true; more && left > 0; left -= piece.length) more = response.write(piece.subarray(0, left));
      if (left <= 0) response.end();
    }).emit("drain");
  } else response.end(body);
}).listen(process.env.PORT, "127.0.0.1");
"""


def load(name: str, url: str, pids: dict[str, Sequence[int]], milliseconds: int) -> float:
    command = ["h2load", "--h1", "-c", CONNECTIONS, "-H", f":authority: {HOST}", url]
    run([*command, "-n", 10 * milliseconds])  # Node compiles what it runs often, so both servers first get the same number of requests.
    before = {part: cpu_seconds(each) for part, each in pids.items()}
    text = run([*command, "-D", f"{milliseconds}ms"])
    good = re.search(r"(\d+) succeeded, 0 failed, 0 errored.*\nstatus codes: \d+ 2xx, 0 3xx, 0 4xx, 0 5xx", text)
    if good is None or int(good[1]) == 0:
        sys.exit(f"{name}: not all requests were answered well:\n{text}")
    show(f"{name}_per_s", int(good[1]) * 1000 / milliseconds, "requests/s")
    for part, each in pids.items():
        show(f"{name}_{part}_cpu_us", (cpu_seconds(each) - before[part]) * 1e6 / int(good[1]), "us")
    return int(good[1])


def nginx_load(milliseconds: int) -> float | None:
    program = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin:/var/cache/skep-proxies/usr/sbin")
    if program is None:
        print("# nginx is not installed: no peer")
        return None
    pem = run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench", "-keyout", "-"])
    behind, port = cluster.free_ports(2)
    with benchlib.folder(None) as folder:
        for name, text in (("pem", pem), ("conf", web_bench.NGINX.format(folder=folder, behind=behind, port=port))):
            with open(os.path.join(folder, name), "w", encoding="ascii") as f:
                f.write(text)
        commands = [program, "-e", "stderr", "-p", folder, "-c", "conf"], ["node", "-e", SERVER]
        with benchlib.processes(*commands, log=f"{folder}/log", env={**os.environ, "PORT": str(behind)}) as (front, server):
            wait_for(lambda: benchlib.listening(port) and benchlib.listening(behind), "nginx and the server listen")
            return load("nginx", f"https://127.0.0.1:{port}/echo", {"front": [front.pid], "server": [server.pid]}, milliseconds)


class Site:
    """SERVER as a public function of a cluster."""

    def __init__(self, dev: benchlib.Cluster) -> None:
        dev.skep("setting", "set", "isolation.interval", "0s")
        self.dev = dev
        dev.deploy_files("site", {"server.js": SERVER}, server="[node, server.js]", web="{login: none, idle: 10m}", timeout="10m",
                         scaling="{max: 1, concurrency: 1000}", resources="{cpu: 1500m, memory: 1Gi}")
        with open(os.path.join(os.path.dirname(dev.contexts), "web.json"), encoding="utf-8") as f:
            web = json.load(f)
        self.token, self.url, self.context = web["token"], web["url"], ssl.create_default_context(cafile=web["ca"])
        wait_for(lambda: self.get("/echo").startswith(b"xxx"), "the function answers")
        wait_for(lambda: not any("runsc" in cluster.cmdline(pid) for pid in cluster.descendants()), "the end of the agent's probe of gVisor")
        programs = {"front": "skep-web ", "leader": "skep-scheduler ", "agent": "skep-agent ", "runner": "skep-server-runner", "server": "server.js"}
        self.pids: dict[str, list[int]] = {part: [] for part in programs}
        for pid in cluster.descendants():
            self.pids.get(next((part for part, word in programs.items() if word in cluster.cmdline(pid)), ""), []).append(pid)

    def send(self, path: str) -> ssl.SSLSocket:
        plain = socket.socket()
        plain.settimeout(benchlib.SECONDS)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)  # All clients together stay within the kernel's memory for TCP.
        plain.connect(("127.0.0.1", urllib.parse.urlsplit(self.url).port))
        secured = self.context.wrap_socket(plain, server_hostname="localhost")
        secured.sendall(f"GET {path} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n".encode())
        return secured

    def get(self, path: str) -> bytes:
        with self.send(path) as secured, secured.makefile("rb") as reader:
            return reader.read().partition(b"\r\n\r\n")[2]

    def other_call_us(self) -> float:
        """The median of calls to another function, through the same skep-web, leader and agent."""
        times = []
        with contextlib.closing(http.client.HTTPSConnection(urllib.parse.urlsplit(self.url).netloc, timeout=benchlib.SECONDS, context=self.context)) as api:
            for _ in range(200):
                began = time.monotonic()
                api.request("POST", "/api/v1/functions/echo/call", b"x", {"Authorization": f"Bearer {self.token}"})
                if (output := api.getresponse().read()) != b"x":
                    sys.exit(f"the other call failed: {output!r}")
                times.append(time.monotonic() - began)
        return statistics.median(times) * 1e6


def rate(site: Site, milliseconds: int) -> None:
    ours, theirs = load("skep", f"{site.url}/echo", dict(site.pids), milliseconds), nginx_load(milliseconds)
    if theirs is not None:
        show("skep_of_nginx", 100 * ours / theirs, "%")


def stalled(site: Site, clients: int) -> None:
    daemons = {part: site.pids[part] for part in ("front", "leader", "agent", "runner")}
    before = {part: sum(map(rss_bytes, pids)) for part, pids in daemons.items()}
    show("quiet_other_call_us", site.other_call_us(), "us")
    with contextlib.ExitStack() as stack:
        for _ in range(clients):
            stack.enter_context(site.send("/endless")).recv(1)
        counts: list[float] = []
        cluster.wait_for(lambda: counts.append(site.dev.metric("skep_stream_items_total")) or counts[-3:] == counts[-1:] * 3, "all streams stand still",
                         benchlib.SECONDS, 0.6)
        for part, pids in daemons.items():
            show(f"stalled_{part}_kib", (sum(map(rss_bytes, pids)) - before[part]) / clients / 1024, "KiB")
        show("stalled_other_call_us", site.other_call_us(), "us")


def transfer(name: str, size: int, *options: str) -> None:
    """Runs curl, whose output must be the size."""
    began = time.monotonic()
    if (output := run(["curl", "-sS", "--noproxy", "*", "--http1.1", "-k", "-H", f"Host: {HOST}", *options])) != str(size):
        sys.exit(f"{name}: not all bytes arrived: {output}")
    show(f"{name}_mb_per_s", size / 1e6 / (time.monotonic() - began), "MB/s")


def peak_bytes(pid: int) -> int:
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text(encoding="ascii"))[1]) * 1024


def upload(site: Site, size: int) -> None:
    daemons = {part: site.pids[part] for part in ("front", "leader", "agent", "runner")}
    with benchlib.folder(None) as folder:
        with open(file := f"{folder}/body", "wb") as f:
            f.truncate(size)
        for pid in sum(daemons.values(), []):
            Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="ascii")  # Resets the peak.
        before = {part: sum(map(rss_bytes, pids)) for part, pids in daemons.items()}
        transfer("upload", size, "-T", file, f"{site.url}/upload")
        transfer("upload_http2", size, "--http2", "-T", file, f"{site.url}/upload")
        for part, pids in daemons.items():
            show(f"upload_{part}_kib", (sum(map(peak_bytes, pids)) - before[part]) / 1024, "KiB")
        transfer("download", size, "-o", os.devnull, "-w", "%{size_download}", f"{site.url}/bytes/{size}")
        [port] = cluster.free_ports(1)
        with benchlib.processes(["node", "-e", SERVER], log=f"{folder}/log", env={**os.environ, "PORT": str(port)}):
            wait_for(lambda: benchlib.listening(port), "the server listens")
            transfer("upload_direct", size, "-T", file, f"http://127.0.0.1:{port}/upload")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--clients", type=int, default=1000)
    parser.add_argument("--megabytes", type=int, default=100)
    parser.add_argument("--only", choices=("rate", "stalled", "upload"))
    options = parser.parse_args()
    with benchlib.Cluster(os.path.abspath(options.build), schedulers=1) as dev:
        site = Site(dev)
        if options.only in (None, "upload"):
            upload(site, options.megabytes * 1_000_000)
        if options.only in (None, "rate"):
            rate(site, int(options.seconds * 1000))
        if options.only in (None, "stalled"):
            stalled(site, options.clients)


if __name__ == "__main__":
    main()
