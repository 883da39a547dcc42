#!/usr/bin/env python3
"""Behind the samples of deploy/proxies, the open requests of a gateway end when its machine vanishes."""

import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import subprocess
import unittest

from cluster import run, spawn, wait_for
from continuity import deploy
from distant import HTTPS_PORT, DistantCase, DistantSite
from web_apps import WebSocket

UNPACKED = "/var/cache/skep-proxies/usr/sbin"
SAMPLES = pathlib.Path(__file__).resolve().parents[2] / "deploy/proxies"
NGINX = "daemon off; master_process off; pid nginx.pid; events {{}}\nhttp {{ access_log off; {temporary} include {folder}/nginx.conf; }}\n"


def stream_is_cut(stream):
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        stream.read()
        return False
    return True


def socket_is_closed(socket):
    """The proxy has unacknowledged data afterwards, so it sends no keepalive probe."""
    socket.send(b"anybody?")
    with contextlib.suppress(ConnectionError):
        return socket.file.read() == b""
    return True


@unittest.skipUnless(os.path.exists(f"{UNPACKED}/haproxy"), "no nginx and HAProxy")
class Proxies(DistantCase):
    """HAProxy runs on the host s1 with the kernel's defaults, and nginx on n1 with sysctl.conf."""

    def start_proxy(self, host, sample, *command):
        cluster, folder = self.cluster, pathlib.Path(self.cluster.folder)
        text = (SAMPLES / sample).read_text().replace("/etc/skep/proxy", str(folder)).replace("443 ssl", f"{HTTPS_PORT} ssl")
        for address in ("10.0.0.1", "10.0.0.2"):
            text = text.replace(f"{address}:8443", f"{cluster.network.address('w1')}:{HTTPS_PORT}")
        (folder / sample).write_text(text)
        with cluster.network.on(host):
            process = self.enterContext(spawn([f"{UNPACKED}/{command[0]}", *command[1:]], cwd=folder, stdin=subprocess.DEVNULL))
        self.addCleanup(process.kill)
        site = DistantSite(cluster, "site", host)

        def answers():
            with contextlib.suppress(ConnectionError):
                return site.request("POST", "/", bytes(100000)).body == b"100000"

        wait_for(answers, f"{command[0]} passes an upload")
        return site

    def test_open_requests_end(self):
        cluster, folder = self.cluster, pathlib.Path(self.cluster.folder)
        deploy(cluster, "site")
        certificate, key = (pathlib.Path(cluster.data, "w1", name).read_text() for name in ("cert.pem", "key.pem"))
        temporary = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        for name, text in {"fullchain.pem": certificate, "privkey.pem": key, "site.pem": certificate + key,
                           "ca.crt": pathlib.Path(cluster.data, "ca/ca.crt").read_text(),
                           "main.conf": NGINX.format(folder=folder, temporary=temporary)}.items():
            (folder / name).write_text(text)
        with cluster.network.on("n1"):
            run(["sysctl", "-p", SAMPLES / "sysctl.conf"]).check_returncode()
        sites = [self.start_proxy("s1", "haproxy.cfg", "haproxy", "-db", "-n", "100", "-f", "haproxy.cfg"),
                 self.start_proxy("n1", "nginx.conf", "nginx", "-p", folder, "-e", "stderr", "-c", "main.conf")]
        streams = [self.enterContext(site.open("GET", "/events")) for site in sites]
        sockets = [self.enterContext(WebSocket(site)) for site in sites]
        with cluster.network.gap("w1"), concurrent.futures.ThreadPoolExecutor(4) as pool:
            ends = [*(pool.submit(stream_is_cut, stream) for stream in streams), *(pool.submit(socket_is_closed, socket) for socket in sockets)]
            self.assertEqual([end.result() for end in ends], [True] * 4)


if __name__ == "__main__":
    unittest.main()
