"""S3 servers for tests. RealBucket runs SeaweedFS, and Bucket is an imitation that can inject faults.

Bucket speaks as much of S3 as backups need and checks every signature itself (AWS Signature Version 4, as
docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html describes it), on a loopback port of its own.

    with Bucket("name", "key", "secret") as bucket:
        bucket.endpoint     # http://127.0.0.1:PORT
        bucket.objects      # key: bytes
        bucket.uploads      # multipart uploads that are neither complete nor aborted
        bucket.refused      # why requests were refused
        bucket.token = "x"  # of temporary credentials: requests must bring it
        bucket.checksums = "required"   # as with Object Lock; "unknown": x-amz-checksum-* is refused, as by older services
        bucket.delete_markers = True    # as with versioning, for credentials that cannot list versions
        bucket.before_request = f       # f(method, path) may block, and delays only that request

It is as strict as the strictest service: what is signed must be there, and all that S3 gives a meaning must be signed.
"""

import base64
import contextlib
import hashlib
import hmac
import http.client
import http.server
import json
import pathlib
import socket
import subprocess
import tempfile
import threading
import time
import urllib.parse
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from cluster import free_ports, spawn, wait_for

WEED = "/var/cache/skep-seaweedfs/usr/bin/weed"  # from deploy/install-deps.sh --s3
PAGE = 2  # objects in one answer to a list, so that there are several


def _hmac(key, text):
    return hmac.new(key, text.encode(), hashlib.sha256).digest()


def _quote(text):
    return urllib.parse.quote(text, safe="-_.~")


def _signature(secret_key: str, region: str, stamp: str, canonical: str) -> str:
    key = b"AWS4" + secret_key.encode()
    scope = [stamp[:8], region, "s3", "aws4_request"]
    for part in scope:
        key = _hmac(key, part)
    return _hmac(key, "\n".join(["AWS4-HMAC-SHA256", stamp, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])).hex()


class Refused(Exception):
    pass


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def _answer(self, status, body=b"", content="application/xml", etag=None):
        self.send_response(status)
        if self.command == "DELETE" and self.server.bucket.delete_markers:
            self.send_header("x-amz-delete-marker", "true")
        if etag:
            self.send_header("ETag", etag)
        self.send_header("Content-Length", str(len(body)))
        if body:
            self.send_header("Content-Type", content)
        self.end_headers()
        self.wfile.write(body)

    def _signature_check(self, body):
        bucket = self.server.bucket
        scheme, _, rest = self.headers.get("Authorization", "").partition(" ")
        fields = dict(part.strip().partition("=")[::2] for part in rest.split(","))
        if scheme != "AWS4-HMAC-SHA256" or {"Credential", "SignedHeaders", "Signature"} - fields.keys():
            raise Refused("no signature")
        access_key, day, region, service, end = fields["Credential"].split("/")
        stamp = self.headers.get("x-amz-date", "")
        if (access_key, region, service, end) != (bucket.access_key, bucket.region, "s3", "aws4_request") or stamp[:8] != day:
            raise Refused(f"credential {fields['Credential']} at {stamp}")
        path, _, query = self.path.partition("?")
        pairs = sorted((_quote(k), _quote(v)) for k, v in urllib.parse.parse_qsl(query, keep_blank_values=True))
        signed = fields["SignedHeaders"].split(";")
        if "host" not in signed or "x-amz-content-sha256" not in signed or "x-amz-date" not in signed:
            raise Refused(f"signed headers {signed}")
        missing = [name for name in signed if name not in self.headers]
        unsigned = [name.lower() for name in self.headers if name.lower().startswith("x-amz-") and name.lower() not in signed]
        if missing or unsigned or signed != sorted(signed):
            raise Refused(f"signed but missing: {missing}; there but not signed: {unsigned}")
        if self.headers.get("x-amz-security-token", "") != bucket.token:
            raise Refused("InvalidToken")
        headers = "".join(f"{name}:{' '.join(self.headers[name].split())}\n" for name in signed)
        claimed = self.headers.get("x-amz-content-sha256")
        if claimed != hashlib.sha256(body).hexdigest():
            raise Refused(f"the body's digest is not {claimed}")
        canonical = "\n".join([self.command, urllib.parse.quote(urllib.parse.unquote(path), safe="/-_.~"),
                               "&".join(f"{k}={v}" for k, v in pairs), headers, fields["SignedHeaders"], claimed])
        if not hmac.compare_digest(_signature(bucket.secret_key, region, stamp, canonical), fields["Signature"]):
            raise Refused("SignatureDoesNotMatch")

    def _checksum_refusal(self, body):
        """Status and code for a body that is not to be stored."""
        checksum, wanted = self.headers.get("Content-MD5"), self.server.bucket.checksums
        if wanted == "unknown" and any(name.lower().startswith("x-amz-checksum") for name in self.headers):
            return 400, b"InvalidArgument"
        if checksum is None:
            return (400, b"InvalidRequest") if wanted == "required" else None
        return None if base64.b64decode(checksum) == hashlib.md5(body).digest() else (400, b"BadDigest")

    def _handle(self):
        bucket = self.server.bucket
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        try:
            self._signature_check(body)
        except (Refused, ValueError) as why:
            bucket.refused.append(str(why))
            self._answer(403, b"<Error><Code>SignatureDoesNotMatch</Code><Message>no</Message></Error>")
            return
        path, _, query = self.path.partition("?")
        name, _, key = path.lstrip("/").partition("/")
        if name != bucket.name:
            self._answer(404, b"<Error><Code>NoSuchBucket</Code></Error>")
            return
        bucket.before_request(self.command, self.path)
        with bucket.lock:
            if bucket.failing:
                self._answer(503, b"<Error><Code>SlowDown</Code><Message>busy</Message></Error>")
            elif query.endswith(("versions=", "lifecycle=")):
                self._answer(403, b"<Error><Code>AccessDenied</Code></Error>")
            elif "upload" in query:
                self._multipart(key, dict(urllib.parse.parse_qsl(query, keep_blank_values=True)), body)
            elif self.command == "PUT":
                refusal = self._checksum_refusal(body)
                if refusal is None:
                    bucket.objects[key] = body
                self._answer(*((200,) if refusal is None else (refusal[0], b"<Error><Code>" + refusal[1] + b"</Code></Error>")))
            elif self.command == "DELETE":
                bucket.objects.pop(key, None)
                self._answer(204)
            elif key == "":
                self._answer(200, self._list(dict(urllib.parse.parse_qsl(query))))
            elif key in bucket.objects:
                self._answer(200, bucket.objects[key], "application/octet-stream")
            else:
                self._answer(404, b"<Error><Code>NoSuchKey</Code></Error>")

    def _multipart(self, key, query, body):
        bucket = self.server.bucket
        parts = bucket.uploads.get(query.get("uploadId"))
        if self.command == "POST" and "uploads" in query:
            upload = f"a+b/&{len(bucket.uploads)}"
            bucket.uploads[upload] = {}
            self._answer(200, f"<InitiateMultipartUploadResult><UploadId>{escape(upload)}</UploadId></InitiateMultipartUploadResult>".encode())
        elif parts is None:
            self._answer(404, b"<Error><Code>NoSuchUpload</Code></Error>")
        elif self.command == "PUT" and bucket.failing_parts > 0:
            bucket.failing_parts -= 1
            self._answer(503, b"<Error><Code>SlowDown</Code></Error>")
        elif self.command == "PUT":
            md5 = hashlib.md5(body)
            if base64.b64decode(self.headers.get("Content-MD5", "")) != md5.digest():
                self._answer(400, b"<Error><Code>BadDigest</Code></Error>")
                return
            parts[query["partNumber"], f'"{md5.hexdigest()}"'] = body
            self._answer(200, etag=f'"{md5.hexdigest()}"')
        elif self.command == "DELETE":
            del bucket.uploads[query["uploadId"]]
            self._answer(204)
        elif bucket.failing_completion:
            self._answer(200, b"<Error><Code>InternalError</Code></Error>")
        else:
            listed = [(part.findtext("PartNumber"), part.findtext("ETag")) for part in ElementTree.fromstring(body)]
            bucket.objects[key] = b"".join(parts[part] for part in listed)
            del bucket.uploads[query["uploadId"]]
            self._answer(200, b"<CompleteMultipartUploadResult/>")

    def _list(self, query):
        if query.get("list-type") != "2":
            return b"<Error/>"
        keys = sorted(k for k in self.server.bucket.objects if k.startswith(query.get("prefix", "")))
        start = int(query.get("continuation-token", "&0")[1:])
        page, more = keys[start:start + PAGE], start + PAGE < len(keys)
        rows = "".join(f"<Contents><Key>{escape(k)}</Key><Size>{len(self.server.bucket.objects[k])}</Size></Contents>" for k in page)
        token = f"<NextContinuationToken>{escape(f'&{start + PAGE}')}</NextContinuationToken>" if more else ""
        return (f"<?xml version='1.0'?><ListBucketResult><IsTruncated>{str(more).lower()}</IsTruncated>{token}{rows}"
                "</ListBucketResult>").encode()

    do_GET = do_POST = do_PUT = do_DELETE = _handle


class Bucket:
    def __init__(self, name, access_key, secret_key, region="us-east-1", address="127.0.0.1"):
        self.name, self.access_key, self.secret_key, self.region = name, access_key, secret_key, region
        self.objects, self.refused, self.failing = {}, [], False
        self.uploads, self.failing_parts, self.failing_completion = {}, 0, False
        self.token, self.checksums, self.delete_markers = "", "", False
        self.lock = threading.Lock()
        self.before_request = lambda method, path: None
        self._server = http.server.ThreadingHTTPServer((address, 0), _Handler)
        self._server.daemon_threads = True
        self._server.bucket = self
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self.endpoint = f"http://{address}:{self._server.server_address[1]}"

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


class RealBucket:
    """A bucket in a SeaweedFS server of its own, which checks signatures. It starts only in a network namespace with loopback alone.

        @unittest.skipUnless(os.path.exists(WEED), "no SeaweedFS")
        ...
        with RealBucket("backups") as bucket:
            cluster.skep("backup", "schedule", "s3://backups/skep", *bucket.options)
            bucket.sizes()                  # key: bytes
            bucket.request("GET", "key")    # the body

    The access key READER has the same secret key, and cannot write.
    """

    READER = "AKIAREADER"

    def __init__(self, name: str, access_key: str = "AKIATEST", secret_key: str = "a/secret+key") -> None:
        self.name, self.access_key, self.secret_key, self.region = name, access_key, secret_key, "us-east-1"
        self._port = free_ports(1)[0]
        self.endpoint = f"http://127.0.0.1:{self._port}"

    def __enter__(self) -> "RealBucket":
        links = json.loads(subprocess.check_output(["ip", "-json", "link", "show", "up"]))
        if [link["ifname"] for link in links if link] != ["lo"]:
            raise AssertionError("SeaweedFS needs a network namespace with loopback alone: run the test as root, through tests/lib/own_network.sh")
        with contextlib.ExitStack() as stack:
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skep-s3-")))
            self.credentials = directory / "keys"
            self.credentials.touch(0o600)
            self.credentials.write_text(f"aws_access_key_id = {self.access_key}\naws_secret_access_key = {self.secret_key}\n", "ascii")
            self.options = ["--endpoint", self.endpoint, "--credentials", str(self.credentials)]
            server = self._start(directory)
            stack.callback(server.wait)
            stack.callback(server.kill)
            wait_for(lambda: server.poll() is not None or self._listens(), "SeaweedFS listens", 120)
            assert server.poll() is None, (directory / "log").read_text("utf-8")[-2000:]
            self.request("PUT")
            # A new server delays its second write by about 13 seconds.
            for _ in range(2):
                self.request("PUT", "warm-up", body=bytes(5000))
            self.request("DELETE", "warm-up")
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _start(self, directory: pathlib.Path) -> "subprocess.Popen[bytes]":
        identities = [{"name": key, "credentials": [{"accessKey": key, "secretKey": self.secret_key}], "actions": actions}
                      for key, actions in ((self.access_key, ["Admin", "Read", "List", "Write"]), (self.READER, ["Read", "List"]))]
        (directory / "s3.json").write_text(json.dumps({"identities": identities}), "ascii")
        ports = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"]
        command = [WEED, "-logtostderr", "server", "-dir=/tmp", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
                   "-master.volumeSizeLimitMB=1024", "-volume.max=32", "-s3", "-s3.config=/tmp/s3.json", f"-s3.port={self._port}", "-s3.port.iceberg=0",
                   *(f"-{name}={port}" for name, port in zip(ports, free_ports(len(ports))))]
        # SeaweedFS creates sockets in /tmp, so it sees its directory there.
        with (directory / "log").open("wb") as log:
            return spawn(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /tmp && exec "$@"', directory, *command], cwd=directory,
                         env={"HOME": "/tmp", "PATH": "/usr/bin:/bin"}, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _listens(self) -> bool:
        with socket.socket() as s:
            return s.connect_ex(("127.0.0.1", self._port)) == 0

    def request(self, method: str, key: str = "", query: dict[str, str] | None = None, body: bytes = b"") -> bytes:
        """Sends a signed request, which must succeed, and returns the response's body. An empty key means the bucket."""
        path = urllib.parse.quote(f"/{self.name}/{key}" if key else f"/{self.name}")
        pairs = "&".join(f"{k}={_quote(v)}" for k, v in sorted((query or {}).items()))
        stamp, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = {"host": f"127.0.0.1:{self._port}", "x-amz-content-sha256": digest, "x-amz-date": stamp}
        names = ";".join(headers)
        canonical = "\n".join([method, path, pairs, *(f"{k}:{v}" for k, v in headers.items()), "", names, digest])
        headers["authorization"] = (f"AWS4-HMAC-SHA256 Credential={self.access_key}/{stamp[:8]}/{self.region}/s3/aws4_request, "
                                    f"SignedHeaders={names}, Signature={_signature(self.secret_key, self.region, stamp, canonical)}")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=60)) as connection:
            connection.request(method, f"{path}?{pairs}", body, headers)
            response = connection.getresponse()
            answer = response.read()
        assert response.status < 300, f"{method} {path}?{pairs}: HTTP {response.status} {answer!r}"
        return answer

    def sizes(self, prefix: str = "") -> dict[str, int]:
        """The size of each current object, by key."""
        found, query = {}, {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.request("GET", query=query))
            found.update({row.findtext("{*}Key", ""): int(row.findtext("{*}Size", "")) for row in page.findall("{*}Contents")})
            if page.findtext("{*}IsTruncated") != "true":
                return found
            query["continuation-token"] = page.findtext("{*}NextContinuationToken", "")

    def enable_versioning(self) -> None:
        self.request("PUT", query={"versioning": ""}, body=b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
