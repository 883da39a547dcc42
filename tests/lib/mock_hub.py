"""The part of the Hugging Face Hub's API that its client needs for a download."""

import hashlib
import http.server
import json
import re
import urllib.parse

TOKEN = "hf_0nlyF0rThisTest"


class MockHub:
    """A model of the owner `gated` needs TOKEN. `downloads` lists NAME/PATH of each file that was sent."""

    def __init__(self) -> None:
        self.revisions: dict[str, dict[str, tuple[str, dict[str, str]]]] = {}
        self.downloads: list[str] = []

    def commit(self, name: str, files: dict[str, str], branch: str = "main") -> str:
        commit = hashlib.sha1(json.dumps([name, files]).encode()).hexdigest()
        self.revisions.setdefault(name, {}).update(dict.fromkeys((branch, commit), (commit, files)))
        return commit

    def _answer(self, request: http.server.BaseHTTPRequestHandler) -> tuple[int, dict[str, str], str]:
        url = request.path.partition("?")[0]
        found = re.fullmatch(r"/api/models/([^/]+/[^/]+)(?:/revision/(.+))?()", url) or re.fullmatch(r"/([^/]+/[^/]+)/resolve/([^/]+)/(.+)", url)
        if not found or found[1] not in self.revisions:
            return 404, {"X-Error-Code": "RepoNotFound"}, ""
        name, revision, path = map(urllib.parse.unquote, found.groups("main"))
        if revision not in self.revisions[name]:
            return 404, {"X-Error-Code": "RevisionNotFound"}, ""
        commit, files = self.revisions[name][revision]
        if not path:
            return 200, {}, json.dumps({"id": name, "sha": commit, "siblings": [{"rfilename": each} for each in files]})
        if name.startswith("gated/") and request.headers["Authorization"] != f"Bearer {TOKEN}":
            return 401, {"X-Error-Code": "GatedRepo"}, ""
        self.downloads += [f"{name}/{path}"] if request.command == "GET" else []
        return 200, {"X-Repo-Commit": commit, "ETag": hashlib.sha1(files[path].encode()).hexdigest()}, files[path]

    def handler(self) -> type[http.server.SimpleHTTPRequestHandler]:
        hub = self

        class Handler(http.server.SimpleHTTPRequestHandler):
            def do_GET(self) -> None:
                code, headers, body = hub._answer(self)
                self.send_response_only(code)
                for name, value in {**headers, "Content-Length": str(len(body.encode()))}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body.encode() if self.command == "GET" else b"")

            do_HEAD = do_GET

        return Handler
