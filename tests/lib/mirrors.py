"""Mirrors for pip, npm, conda and container images, on another host that the test makes: a network namespace behind a veth pair.

A cell cannot reach its own node, so loopback does not serve. The public address is of 203.0.113.0/24, which RFC 5737 sets aside for documents.
"""

import contextlib
import ctypes
import functools
import hashlib
import http.server
import io
import json
import os
import pathlib
import ssl
import tarfile
import threading
import unittest

from architecture import CONDA_PLATFORM
from cluster import run
from projects import QuietFiles, npm_archive, write_wheel

CLONE_NEWNET = 0x40000000
OWN, PRIVATE, PUBLIC = "10.77.0.1", "10.77.0.2", "203.0.113.5"


def _checked(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), "cannot change the network namespace")


def _ip(*words):
    done = run(["ip", *words])
    assert done.returncode == 0, done.stderr


class Mirrors:
    """Moves this thread into a network namespace of its own. Serves a directory on ports 80 and 443 of PUBLIC and PRIVATE."""

    def __init__(self, folder):
        if os.geteuid() != 0:
            raise unittest.SkipTest("networks need root")
        self.folder, self.ca, self.requests = pathlib.Path(folder), os.path.join(folder, "cert.pem"), []
        self.authorization = None  # The header that the registry and /git/ demand.
        self.gate = threading.Event()  # Requests wait while it is cleared.
        self.gate.set()
        libc = ctypes.CDLL(None, use_errno=True)
        _checked(libc.unshare(CLONE_NEWNET))
        with open("/proc/thread-self/ns/net", "rb") as own:
            _checked(libc.unshare(CLONE_NEWNET))
            _ip("link", "add", "eth0", "type", "veth", "peer", "name", "wire", "netns", f"/proc/{os.getpid()}/fd/{own.fileno()}")
            for address in f"{PRIVATE}/24", f"{PUBLIC}/32":
                _ip("address", "add", address, "dev", "eth0")
            _ip("link", "set", "eth0", "up")
            self.servers = [http.server.ThreadingHTTPServer(("0.0.0.0", port), self._handler(), bind_and_activate=False) for port in (80, 443)]
            _checked(libc.setns(own.fileno(), CLONE_NEWNET))
        for words in ("link set lo up", f"address add {OWN}/24 dev wire", "link set wire up", f"route add {PUBLIC} via {PRIVATE}"):
            _ip(*words.split())
        self._serve()

    def _handler(self):
        mirrors = self

        class Files(QuietFiles):
            def do_GET(self):
                mirrors.requests.append(self.path)
                mirrors.gate.wait(300)
                with contextlib.suppress(ConnectionError):
                    if self.path.startswith(("/v2/", "/git/")) and mirrors.authorization not in (None, self.headers["Authorization"]):
                        self.send_response(401)
                        self.send_header("WWW-Authenticate", 'Basic realm="mirror"')
                        self.end_headers()
                    else:
                        super().do_GET()

            def guess_type(self, path):
                return "application/vnd.oci.image.manifest.v1+json" if "/manifests/" in path else super().guess_type(path)

        return functools.partial(Files, directory=self.folder)

    def _serve(self):
        key = self.folder / "key.pem"
        assert run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-out", self.ca,
                    "-subj", "/CN=mirror", "-addext", f"subjectAltName=IP:{PUBLIC}"]).returncode == 0
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.ca, key)
        for server in self.servers:
            server.socket.bind(server.server_address)
            server.server_activate()
        self.servers[1].socket = tls.wrap_socket(self.servers[1].socket, server_side=True)
        for server in self.servers:
            threading.Thread(target=server.serve_forever, daemon=True).start()

    def close(self):
        self.gate.set()
        for server in self.servers:
            server.shutdown()
            server.server_close()

    def _put(self, path, data):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_bytes(data)

    def add_wheel(self, name, version, **more):
        write_wheel(self.folder / "simple" / name, name, version, **more)

    def add_npm(self, name, version):
        archive = npm_archive(name, version)
        self._put(f"npm/{name}-{version}.tgz", archive)
        dist = {"tarball": f"http://{PUBLIC}/npm/{name}-{version}.tgz", "shasum": hashlib.sha1(archive).hexdigest()}
        self._put(f"npm/{name}", json.dumps({"name": name, "dist-tags": {"latest": version},
                                             "versions": {version: {"name": name, "version": version, "dist": dist}}}).encode())

    def add_conda(self, packages):
        """Fills the channel /conda. `packages` has the version and the files of each name."""
        records = {}
        for name, (version, files) in packages.items():
            index = {"name": name, "version": version, "build": "0", "build_number": 0, "depends": [], "subdir": CONDA_PLATFORM}
            out = io.BytesIO()
            with tarfile.open(fileobj=out, mode="w:bz2") as tar:
                for path, text in {"info/index.json": json.dumps(index), "info/files": "".join(f"{path}\n" for path in files), **files}.items():
                    entry = tarfile.TarInfo(path)
                    entry.size, entry.mode = len(text), 0o755
                    tar.addfile(entry, io.BytesIO(text.encode()))
            self._put(f"conda/{CONDA_PLATFORM}/{name}-{version}-0.tar.bz2", out.getvalue())
            records[f"{name}-{version}-0.tar.bz2"] = {**index, "md5": hashlib.md5(out.getvalue()).hexdigest(), "size": out.tell()}
        self._put(f"conda/{CONDA_PLATFORM}/repodata.json", json.dumps({"packages": records}).encode())
        self._put("conda/noarch/repodata.json", b'{"packages": {}}')

    def add_image(self, repository, tag, layout):
        """Serves the image of an OCI layout as a registry does."""
        digest = json.loads(pathlib.Path(layout, "index.json").read_text())["manifests"][0]["digest"]
        for blob in pathlib.Path(layout, "blobs", "sha256").iterdir():
            self._put(f"v2/{repository}/blobs/sha256:{blob.name}", blob.read_bytes())
        for name in tag, digest:
            self._put(f"v2/{repository}/manifests/{name}", pathlib.Path(layout, "blobs", *digest.split(":")).read_bytes())
