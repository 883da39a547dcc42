#!/usr/bin/env python3
"""The processor time of a request to skep-web, beside `skep bench call` and beside nginx in the same run.

    tests/bench/web_bench.py BUILD [--seconds N] [--only skep|nginx]

Prints `name value unit` lines. h2load asks over TLS 1.3 with 64 connections: h1_* by HTTP/1.1, h2_* by HTTP/2 with 10 streams each; one_* has one
connection of HTTP/1.1. *_own_* is what the server answers itself, *_call_* an echo of 256 bytes. front_cpu is of skep-web or nginx, all_cpu of all
processes but the client. link_* is `skep bench call` with as many calls outstanding. Behind nginx the echo is a server of its own, outside of Skep.
"""
import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from typing import NamedTuple

import benchlib
import cluster
from benchlib import cpu_seconds, run, show, wait_for

PAYLOAD_BYTES = 256
SHAPES = {"one": (1, 1), "h1": (64, 1), "h2": (64, 10)}  # connections, streams
MICROSECONDS = {"us": 1, "ms": 1000, "s": 1_000_000}

NGINX = """
daemon off;
master_process off;
pid {folder}/pid;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder}; uwsgi_temp_path {folder}; scgi_temp_path {folder};
    keepalive_requests 100000000;
    upstream echo {{ server 127.0.0.1:{behind}; keepalive 1024; keepalive_requests 100000000; }}
    server {{
        listen 127.0.0.1:{port} ssl http2;
        ssl_protocols TLSv1.3;
        ssl_certificate {folder}/pem;
        ssl_certificate_key {folder}/pem;
        location /healthz {{ return 200 '{{"code":"OK"}}'; }}
        location /echo {{ proxy_pass http://echo; proxy_http_version 1.1; proxy_set_header Connection ""; }}
    }}
}}
"""


class Server(NamedTuple):
    name: str
    own_url: str
    call_url: str
    token: str
    front: int
    pids: Sequence[int]  # with the front


def load(server: Server, shape: str, payload: str | None, milliseconds: int) -> None:
    """payload: the file with a call's body; None asks for what the server answers itself."""
    connections, streams = SHAPES[shape]
    protocol = [] if shape == "h2" else ["--h1"]
    name = f"{server.name}_{shape}_{'call' if payload else 'own'}"
    target = ["-d", payload, "-H", f"authorization: Bearer {server.token}", server.call_url] if payload else [server.own_url]
    front, every = cpu_seconds([server.front]), cpu_seconds(server.pids)
    text = run(["h2load", *protocol, "-c", connections, "-m", streams, "-D", f"{milliseconds}ms", *target])
    front, every = cpu_seconds([server.front]) - front, cpu_seconds(server.pids) - every
    good = re.search(r"(\d+) succeeded, 0 failed, 0 errored.*\nstatus codes: \d+ 2xx, 0 3xx, 0 4xx, 0 5xx", text)
    mean = re.search(r"time for request: +\S+ +\S+ +([\d.]+)(us|ms|s)", text)
    if f"protocol: {'http/1.1' if protocol else 'h2'}" not in text or good is None or mean is None or int(good[1]) == 0:
        sys.exit(f"{name}: not all requests were answered well:\n{text}")
    show(f"{name}_per_s", int(good[1]) * 1000 / milliseconds, "requests/s")
    show(f"{name}_mean_us", float(mean[1]) * MICROSECONDS[mean[2]], "us")
    show(f"{name}_front_cpu_us", front * 1e6 / int(good[1]), "us")
    if payload:
        show(f"{name}_all_cpu_us", every * 1e6 / int(good[1]), "us")


def measure(server: Server, folder: str, milliseconds: int) -> None:
    payload = os.path.join(folder, "payload")
    with open(payload, "wb") as f:
        f.write(b"x" * PAYLOAD_BYTES)
    for shape in ("h1", "h2"):
        load(server, shape, None, milliseconds)
    for shape in SHAPES:
        load(server, shape, payload, milliseconds)


def skep(build: str, milliseconds: int) -> None:
    with benchlib.Cluster(build, schedulers=1) as dev:
        dev.skep("setting", "set", "isolation.interval", "0s")
        wait_for(lambda: not any("runsc" in cluster.cmdline(pid) for pid in cluster.descendants()), "the end of the agent's probe of gVisor")
        with open(os.path.join(os.path.dirname(dev.contexts), "web.json"), encoding="utf-8") as f:
            web = json.load(f)
        pids = cluster.descendants()
        front = next(pid for pid in pids if "skep-web " in cluster.cmdline(pid))
        measure(Server("skep", f"{web['url']}/healthz", f"{web['url']}/api/v1/functions/echo/call", web["token"], front, pids), dev.folder, milliseconds)
        for shape, (connections, streams) in SHAPES.items():
            before = cpu_seconds(pids)
            values = cluster.numbers(dev.skep("bench", "call", "echo", "--concurrency", connections * streams, "--duration", f"{milliseconds}ms").stdout.decode())
            used = cpu_seconds(pids) - before
            show(f"link_{shape}_call_per_s", values["rate"], "calls/s")
            show(f"link_{shape}_call_p50_us", values["p50"], "us")
            show(f"link_{shape}_call_all_cpu_us", used * 1e6 / values["calls"], "us")
            show(f"link_{shape}_call_client_cpu_us", values["client_cpu"], "us")


def nginx(build: str, milliseconds: int) -> None:
    program = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
    if program is None:
        print("# nginx is not installed: no peer")
        return
    pem = run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench", "-keyout", "-"])
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(benchlib.folder(None))
        echo = stack.enter_context(cluster.spawn([f"{build}/tests/http_subject", pem], stdout=subprocess.PIPE))
        stack.callback(echo.kill)
        behind, port = int(echo.stdout.readline().split()[1]), cluster.free_ports(1)[0]
        for name, text in (("pem", pem), ("conf", NGINX.format(folder=folder, behind=behind, port=port))):
            with open(os.path.join(folder, name), "w", encoding="ascii") as f:
                f.write(text)
        front = stack.enter_context(benchlib.processes([program, "-e", "stderr", "-p", folder, "-c", "conf"], log=f"{folder}/log"))[0]
        wait_for(lambda: benchlib.listening(port) or front.poll() is not None, "nginx listens")
        if front.poll() is not None:
            with open(f"{folder}/log", encoding="utf-8") as f:
                sys.exit(f.read())
        url = f"https://127.0.0.1:{port}"
        measure(Server("nginx", f"{url}/healthz", f"{url}/echo", "skep_" + "0" * 64, front.pid, [front.pid, echo.pid]), folder, milliseconds)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--only", choices=("skep", "nginx"))
    options = parser.parse_args()
    for name, part in (("skep", skep), ("nginx", nginx)):
        if options.only in (None, name):
            part(os.path.abspath(options.build), int(options.seconds * 1000))


if __name__ == "__main__":
    main()
