"""An S3-compatible store on loopback, and a proxy and a mock that check requests and inject faults.

A test that uses the store needs the mark `conda("seaweedfs")`.
"""

import hmac
import json
import os
import signal
import ssl
import time
from base64 import b64encode
from calendar import timegm
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from email.utils import formatdate
from hashlib import md5, sha256
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import parse_qsl, quote, unquote

from System import tools
from System.processes import HOST, WAIT_SECONDS, Nodes, require

BUCKET, REGION = "backups", "eu-test-1"
KEY_ID, SECRET = "kvstore-test", "a/secret+of:the-test"


def authorization(method: str, target: str, headers: Mapping[str, str]) -> str:
    """Sign as AWS does, which first decodes the path and the query and encodes them again."""
    path, _, query = target.partition("?")
    pairs = sorted((quote(k, safe=""), quote(v, safe="")) for k, v in parse_qsl(query, True))
    names, date = ";".join(sorted(headers)), headers["x-amz-date"]
    lines = [method, quote(unquote(path)), "&".join(f"{k}={v}" for k, v in pairs)]
    lines += [f"{name}:{headers[name]}" for name in sorted(headers)]
    lines += ["", names, headers["x-amz-content-sha256"]]
    scope = f"{date[:8]}/{REGION}/s3/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{date}\n{scope}\n" + sha256("\n".join(lines).encode()).hexdigest()
    code = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), text]:
        code = hmac.digest(code, part.encode(), "sha256")
    return (
        f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={names},"
        f" Signature={code.hex()}"
    )


def variables(port: int) -> list[str]:
    """Return the arguments of `env` that direct kvctl to a store on loopback."""
    return [
        f"AWS_ENDPOINT_URL=http://{HOST}:{port}",
        f"AWS_REGION={REGION}",
        f"AWS_ACCESS_KEY_ID={KEY_ID}",
        f"AWS_SECRET_ACCESS_KEY={SECRET}",
    ]


class ObjectStore(Nodes):
    """SeaweedFS with signature checks and the bucket BUCKET. It uses eight ports from `port` on."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.port = port

    def launch(self) -> None:
        credentials = [{"accessKey": KEY_ID, "secretKey": SECRET}]
        identity = {"name": "test", "credentials": credentials, "actions": ["Admin"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        flags = [f"-dir={self.folder}", f"-ip={HOST}", f"-ip.bind={HOST}", "-s3"]
        flags += ["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"]
        flags += ["-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.preStopSeconds=0"]
        flags += [f"-s3.config={self.folder}/s3.json"]
        for index, server in enumerate(("s3", "master", "volume", "filer")):
            port = self.port + 2 * index
            flags += [f"-{server}.port={port}", f"-{server}.port.grpc={port + 1}"]
        self.start(tools.required_conda_programs("seaweedfs") / "weed", "server", *flags)

        def probe() -> None:
            self.request("PUT", "")
            require(self.request("PUT", "/ready", b"1")[0] == 200, "the store takes no writes")

        self.wait_until(probe)

    def restart(self) -> None:
        process = self.processes.pop()
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        self.launch()

    def request(self, method: str, target: str, body: bytes = b"") -> tuple[int, bytes]:
        """`target` is the encoded part of the URL after the bucket."""
        target = f"/{BUCKET}{target}"
        headers = {
            "host": f"{HOST}:{self.port}",
            "x-amz-content-sha256": sha256(body).hexdigest(),
            "x-amz-date": time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()),
        }
        headers["authorization"] = authorization(method, target, headers)
        with closing(HTTPConnection(HOST, self.port, WAIT_SECONDS)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return response.status, response.read()

    def unfinished_uploads(self) -> int:
        status, body = self.request("GET", "?uploads=")
        require(status == 200, f"listing the uploads gave status {status}")
        return body.count(b"<UploadId>")


# The faults that close the connection halfway through the request or the response.
CUT_REQUEST, CUT_RESPONSE = "cut request", "cut response"
# This fault closes the connection before the response, so libcurl may repeat the request itself.
NO_RESPONSE = "no response"
# A tuple is a status, a body and headers, which the server returns without asking the store.
Fault = str | tuple[int, str, dict[str, str]] | None
RELAYED_HEADERS = {"content-range", "date", "etag", "location", "retry-after"}
RELAYED_HEADERS |= {"x-amz-bucket-region"}
# The query with which kvctl finds out whether the store supports conditions.
NO_UPLOAD = "?uploadId=none"
Response = tuple[int, bytes, list[tuple[str, str]]]


class Front(ThreadingHTTPServer):
    """Injects faults, and checks requests by the rules of AWS, which are stricter."""

    def __init__(self, owner: ExitStack, tls: ssl.SSLContext | None = None) -> None:
        super().__init__((HOST, 0), Relay)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        # Receives a request's method and target, and returns its fault.
        self.choose: Callable[[str, str], Fault] = lambda *_: None
        self.violations: list[str] = []
        self.faults = 0
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        owner.callback(self.server_close)
        owner.callback(self.shutdown)

    def respond(self, request: "Relay", body: bytes) -> Response:
        raise NotImplementedError


class Proxy(Front):
    """Relays requests to the store."""

    def __init__(self, store: ObjectStore, tls: ssl.SSLContext | None = None) -> None:
        self.store = store
        super().__init__(store, tls)

    def respond(self, request: "Relay", body: bytes) -> Response:
        with closing(HTTPConnection(HOST, self.store.port, WAIT_SECONDS)) as far:
            far.request(request.command, request.path, body, dict(request.headers))
            response = far.getresponse()
            return response.status, response.read(), response.getheaders()


class Mock(Front):
    """A store in memory for one object with one part."""

    part = b""
    content: bytes | None = None
    # The `x-amz-` headers of the request that started the upload.
    settings: Mapping[str, str] | None = None
    # The seconds by which the store's clock is ahead.
    clock_offset = 0

    def respond(self, request: "Relay", body: bytes) -> Response:
        now = time.time() + self.clock_offset
        if abs(timegm(time.strptime(request.headers["x-amz-date"], "%Y%m%dT%H%M%SZ")) - now) > 900:
            date = formatdate(now, usegmt=True)
            return 403, b"<Code>RequestTimeTooSkewed</Code>", [("Date", date)]
        if request.command == "GET":
            if self.content is None:
                return 404, b"<Code>NoSuchKey</Code>", []
            first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
            span = f"bytes {first}-{last}/{len(self.content)}"
            return 206, self.content[first : last + 1], [("Content-Range", span)]
        if request.command == "PUT":
            self.part = body
            return 200, b"", [("ETag", "1")]
        if request.command == "DELETE":
            return 204, b"", []
        if request.path.endswith("?uploads="):
            self.settings = {k: v for k, v in request.headers.items() if k.startswith("x-amz-")}
            # Some stores use base64, whose characters must be encoded in a query.
            return 200, b"<UploadId>a+b/c=</UploadId>", []
        if request.path.endswith(NO_UPLOAD):
            return 404, b"<Code>NoSuchUpload</Code>", []
        if self.content is not None and "if-none-match" in request.headers:
            return 412, b"<Code>PreconditionFailed</Code>", []
        self.content = self.part
        return 200, b"<CompleteMultipartUploadResult></CompleteMultipartUploadResult>", []


class Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Front

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        with suppress(OSError, HTTPException):
            super().handle()

    def check(self, body: bytes) -> None:
        given = self.headers["authorization"]
        names = given.split("SignedHeaders=")[1].split(",")[0].split(";")
        required = {"host", *(n.lower() for n in self.headers if n.lower().startswith("x-amz-"))}
        signed = {name: self.headers.get(name, "(not sent)") for name in {*names, *required}}
        is_intact = signed.get("x-amz-content-sha256") == sha256(body).hexdigest()
        if not is_intact or given != authorization(self.command, self.path, signed):
            self.server.violations.append(f"{self.command} {self.path} {signed}")
        # A bucket with Object Lock retention requires this header.
        checksum = b64encode(md5(body, usedforsecurity=False).digest()).decode()
        if self.command == "PUT" and self.headers["content-md5"] != checksum:
            self.server.violations.append(f"PUT {self.path} lacks the correct Content-MD5")

    def relay(self) -> None:
        fault = self.server.choose(self.command, self.path)
        self.server.faults += fault is not None
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length // 2 if fault == CUT_REQUEST else length)
        if fault == CUT_REQUEST or len(body) < length:
            raise ConnectionAbortedError
        self.check(body)
        if isinstance(fault, tuple):
            status, content = fault[0], fault[1].encode()
            headers = [("Location", f"http://{HOST}:{self.server.server_port}/elsewhere")]
            headers += fault[2].items()
        else:
            status, content, headers = self.server.respond(self, body)
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() in RELAYED_HEADERS:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        if fault == NO_RESPONSE or (fault == CUT_RESPONSE and not content):
            raise ConnectionAbortedError
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault == CUT_RESPONSE else content)
        if fault == CUT_RESPONSE:
            raise ConnectionAbortedError

    do_GET = do_PUT = do_POST = do_DELETE = relay
