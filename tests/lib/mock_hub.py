"""The part of the Hugging Face Hub's API that its client needs for a download."""

import functools
import hashlib
import http.server
import json
import random
import re
import urllib.parse

TOKEN = "hf_0nlyF0rThisTest"
BLOCK_BYTES = 256 << 10


class Weights:
    """A large file that takes no space. Its blocks repeat, except that every 256th has its offset."""

    def __init__(self, seed, size):
        self.seed, self.size = seed, size

    def __repr__(self):
        return f"Weights({self.seed!r}, {self.size})"

    def pieces(self):
        block = random.Random(self.seed).randbytes(BLOCK_BYTES)
        for at in range(0, self.size, BLOCK_BYTES):
            stamp = b"" if at % (256 * BLOCK_BYTES) else at.to_bytes(8, "big")
            yield (stamp + block[len(stamp):])[:self.size - at]

    @functools.cached_property
    def sha256(self):
        digest = hashlib.sha256()
        for piece in self.pieces():
            digest.update(piece)
        return digest.hexdigest()


class Text:
    def __init__(self, text):
        self.data = text.encode()
        self.size, self.sha256 = len(self.data), hashlib.sha256(self.data).hexdigest()

    def pieces(self):
        return [self.data]


def listed(path, file):
    """Like the real hub, it knows no SHA-256 digest of a file in git."""
    lfs = {} if path.endswith((".json", ".md")) else {"lfs": {"size": file.size, "sha256": file.sha256, "pointerSize": 134}}
    return {"rfilename": path, "size": file.size, **lfs}


class MockHub:
    """A model of the owner `gated` needs TOKEN, and one of the owner `mirrored` is listed without sizes. One of the owner `modern` has commits of 64 digits, and
    no SHA-256 digests. The next `limited` requests for a listing get a 429.

    `downloads` lists NAME/PATH of each file that was sent. `instead` has, by NAME/PATH, what is sent instead of a file; None refuses the file.
    """

    def __init__(self):
        self.revisions = {}
        self.downloads = []
        self.instead = {}
        self.limited = 0
        self.on_download = lambda name: None

    def commit(self, name, files, branch="main"):
        """A file is a text or Weights."""
        commit = hashlib.new("sha256" if name.startswith("modern/") else "sha1", repr([name, files]).encode()).hexdigest()
        files = {path: Text(file) if isinstance(file, str) else file for path, file in files.items()}
        for path, file in files.items():
            listed(path, file)  # Computes the digest now, since a request would time out for a large model.
        self.revisions.setdefault(name, {}).update(dict.fromkeys((branch, commit), (commit, files)))
        return commit

    def _answer(self, request):
        url = request.path.partition("?")[0]
        found = re.fullmatch(r"/api/models/([^/]+/[^/]+)(?:/revision/(.+))?()", url) or re.fullmatch(r"/([^/]+/[^/]+)/resolve/([^/]+)/(.+)", url)
        if not found or found[1] not in self.revisions:
            return 404, {"X-Error-Code": "RepoNotFound"}, Text("")
        name, revision, path = map(urllib.parse.unquote, found.groups("main"))
        if revision not in self.revisions[name]:
            return 404, {"X-Error-Code": "RevisionNotFound"}, Text("")
        commit, files = self.revisions[name][revision]
        if not path and self.limited > 0:
            self.limited -= 1
            return 429, {"Retry-After": "1"}, Text("")
        if not path:
            rows = [{"rfilename": each} if name.startswith("mirrored/") else listed(each, file) for each, file in files.items()]
            if name.startswith("modern/"):
                rows = [{"rfilename": each, "size": file.size} for each, file in files.items()]
            return 200, {}, Text(json.dumps({"id": name, "sha": commit, "siblings": rows}))
        if name.startswith("gated/") and request.headers["Authorization"] != f"Bearer {TOKEN}":
            return 401, {"X-Error-Code": "GatedRepo"}, Text("")
        file = self.instead.get(f"{name}/{path}", files[path])
        if file is None:
            return 404, {"X-Error-Code": "EntryNotFound"}, Text("")
        if request.command == "GET":
            self.downloads.append(f"{name}/{path}")
            self.on_download(f"{name}/{path}")
        return 200, {"X-Repo-Commit": commit, "ETag": files[path].sha256}, file

    def handler(self):
        hub = self

        class Handler(http.server.SimpleHTTPRequestHandler):
            def do_GET(self):
                code, headers, body = hub._answer(self)
                self.send_response_only(code)
                for name, value in {**headers, "Content-Length": str(body.size)}.items():
                    self.send_header(name, value)
                self.end_headers()
                for piece in body.pieces() if self.command == "GET" else ():
                    self.wfile.write(piece)

            do_HEAD = do_GET

        return Handler
