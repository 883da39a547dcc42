"""A bucket that speaks as much of S3 as backups need and checks every signature itself (AWS Signature Version 4, as
docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html describes it), on a loopback port of its own.

    with Bucket("name", "key", "secret") as bucket:
        bucket.endpoint     # http://127.0.0.1:PORT
        bucket.objects      # key: bytes
        bucket.uploads      # multipart uploads that are neither complete nor aborted
        bucket.refused      # why requests were refused
        bucket.token = "x"  # of temporary credentials: requests must bring it
        bucket.checksums = "required"   # as with Object Lock; "unknown": such a header is refused, as by older services

It is as strict as the strictest service: what is signed must be there, and all that S3 gives a meaning must be signed.
"""

import base64
import hashlib
import hmac
import http.server
import threading
import urllib.parse
from xml.etree import ElementTree
from xml.sax.saxutils import escape

PAGE = 2  # objects in one answer to a list, so that there are several


def _hmac(key, text):
    return hmac.new(key, text.encode(), hashlib.sha256).digest()


def _quote(text):
    return urllib.parse.quote(text, safe="-_.~")


class Refused(Exception):
    pass


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def _answer(self, status, body=b"", content="application/xml", etag=None):
        self.send_response(status)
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
        scope = f"{day}/{region}/s3/aws4_request"
        text = "\n".join(["AWS4-HMAC-SHA256", stamp, scope, hashlib.sha256(canonical.encode()).hexdigest()])
        key = _hmac(_hmac(_hmac(_hmac(b"AWS4" + bucket.secret_key.encode(), day), region), "s3"), "aws4_request")
        if not hmac.compare_digest(hmac.new(key, text.encode(), hashlib.sha256).hexdigest(), fields["Signature"]):
            raise Refused("SignatureDoesNotMatch")

    def _checksum_refusal(self, body):
        """Status and code for a body that is not to be stored."""
        checksum, wanted = self.headers.get("x-amz-checksum-sha256"), self.server.bucket.checksums
        if checksum is None:
            return (400, b"InvalidRequest") if wanted == "required" else None
        if wanted == "unknown":
            return 501, b"NotImplemented"
        return None if base64.b64decode(checksum) == hashlib.sha256(body).digest() else (400, b"BadDigest")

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
        with bucket.lock:
            if bucket.failing:
                self._answer(503, b"<Error><Code>SlowDown</Code><Message>busy</Message></Error>")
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
        self.token, self.checksums = "", ""
        self.lock = threading.Lock()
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
