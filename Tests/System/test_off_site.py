"""Backups in pipes and in an object store, with and without encryption.

At full size, 5 GB go to the store and back in flat memory, while the store is killed and restarted
and connections are cut. The other checks use a small cluster.

The transfer must use less than 200 MiB of memory. An interrupted upload, a wrong key and a flipped
bit must be refused.
"""

import itertools
import json
import os
import pty
import re
import secrets
import shlex
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from hashlib import file_digest
from pathlib import Path
from threading import Event
from urllib.parse import quote

import pytest

from System.cluster import Cluster
from System.object_store import (
    BUCKET,
    CUT_REQUEST,
    CUT_RESPONSE,
    NO_RESPONSE,
    NO_UPLOAD,
    SECRET,
    Fault,
    Front,
    Mock,
    ObjectStore,
    Proxy,
    variables,
)
from System.processes import BUILD_SECONDS, HOST, WAIT_SECONDS, attempt, memory_mib, started

pytestmark = pytest.mark.conda("seaweedfs")

VALUE_BYTES = 500_000
MAXIMUM_MIB = 200
RECORDS = 3
MOCK_URL = f"s3://{BUCKET}/mock"


def load(cluster: Cluster, records: int, value_bytes: int) -> None:
    cluster.start_all()
    cluster.kvctl.run("upgrade", "finalize")
    # kvbench stores every key before a read workload, which may be too short for any read.
    shape = ["--keys", records, "--value-size", value_bytes, "--clients", 4, "--timeout", "1m"]
    reads = ["--op", "get", "-k", "default", "--seconds", 0.01, "--warmup", 0]
    cluster.kvbench(*reads, *shape, seconds=BUILD_SECONDS, may_fail=True)
    assert int(cluster.kvctl.run("scan", "--count")) == records


def digest(cluster: Cluster) -> str:
    """Return a hash of all keys and values."""
    with started(cluster.kvctl.command("scan"), subprocess.PIPE, 2) as process:
        found = file_digest(process.stdout, "sha256").hexdigest()
        assert process.wait() == 0
    return found


def new_key(path: Path) -> list[object]:
    path.write_text(secrets.token_hex(32) + "\n")
    return ["--encryption-key-file", path]


def backup(cluster: Cluster, proxy: Front, *words: object) -> list[object]:
    return ["env", *variables(proxy.server_port), *cluster.kvctl.command("backup", *words)]


def expect(code: int, text: str, command: list[object], line: str = "{}") -> str:
    """Run `command` at the braces of a shell line, and return its output and its errors."""
    script = line.replace("{}", shlex.join(map(str, command)))
    found, output, errors = attempt("bash", "-o", "pipefail", "-c", script)
    assert found == code and text in output + errors, f"{script} gave {found}: {output}{errors}"
    assert SECRET not in output + errors
    return output + errors


def error(status: int, code: str, more: str = "", headers=None) -> Fault:
    return status, f"<Error><Code>{code}</Code>{more}</Error>", headers or {}


def is_completion(method: str, target: str) -> bool:
    return method == "POST" and "uploadId=" in target and not target.endswith(NO_UPLOAD)


@pytest.fixture(scope="module")
def store(port: int) -> Iterator[ObjectStore]:
    with ObjectStore(port + 50) as store:
        store.launch()
        yield store


@pytest.fixture
def proxy(store: ObjectStore) -> Iterator[Proxy]:
    proxy = Proxy(store)
    yield proxy
    assert not proxy.violations, "AWS would refuse these requests"


@pytest.fixture
def mock() -> Iterator[Mock]:
    with ExitStack() as stack:
        yield (mock := Mock(stack))
    assert not mock.violations, "AWS would refuse these requests"


@pytest.fixture(scope="module")
def source(programs: Path, port: int) -> Iterator[Cluster]:
    with Cluster(programs, port, 1, partitions=2, has_http=True) as cluster:
        load(cluster, RECORDS, 100_000)
        cluster.kvctl.run("keyspace", "create", "carts", "--mode", "ap")
        cluster.kvctl.run("put", "cart", "tea", "--keyspace", "carts")
        yield cluster


@pytest.fixture
def target(programs: Path, port: int) -> Iterator[Cluster]:
    with Cluster(programs, port + 1, 1, partitions=2) as cluster:
        yield cluster.start_all()


# The store delays uploads for its first 15 s, so the checks that do not need it come first.


def test_an_increment_and_its_key_in_pipes(source, proxy):
    base, file = source.folder / "base", source.folder / "increment"
    _, key = new_key(source.folder / "key")
    piped = f"{{}} --encryption-key-file <(cat {key})"
    expect(0, "created", backup(source, proxy, "create", base), piped)
    expect(0, "needs", backup(source, proxy, "create", "-", "--base", base), f"{piped} >{file}")
    verify = backup(source, proxy, "verify")
    expect(0, "4 records", verify, f"{piped} <(cat {file}) --base {base}")
    expect(1, "give its location with --base", verify, f"{piped} <(cat {file})")
    expect(2, "cannot be a pipe", verify, f"{piped} {file} --base <(cat {base}/archive)")


def test_the_error_of_an_unencrypted_base_has_its_whole_name(source, proxy):
    base, key = source.folder / "a;b", new_key(source.folder / "key")
    expect(0, "created", backup(source, proxy, "create", base))
    text = "a;b is not encrypted, so it cannot be authenticated; omit --base"
    expect(4, text, backup(source, proxy, "create", source.folder / "next", "--base", base, *key))


def test_pipes(source, proxy, target):
    file, key = source.folder / "piped", new_key(source.folder / "key")
    create, verify = backup(source, proxy, "create", "-"), backup(source, proxy, "verify", "-")
    report = expect(0, '"records":4', [*create, "-o", "json"], f"{{}} >{file}")
    assert json.loads(report)["directory"] == "-"
    expect(0, "4 records", backup(source, proxy, "verify", file))
    expect(0, "4 records", verify, f"cat {file} | {{}}")
    expect(1, "incomplete", verify, f"head -c -1 {file} | {{}}")
    expect(1, "not encrypted", [*verify, *key], f"{{}} <{file}")
    expect(1, "the backup is incomplete", create, "{} | true")
    expect(1, "No space left", create, "{} >/dev/full")
    primary, terminal = pty.openpty()
    expect(2, "is a terminal", create, f"{{}} >{os.ttyname(terminal)}")
    expect(2, "is a terminal", verify, f"{{}} <{os.ttyname(terminal)}")
    os.close(primary)
    os.close(terminal)

    expect(0, "created", [*create, *key], f"{{}} >{file}")
    restore = backup(target, proxy, "restore", "-", *key)
    expect(1, "incomplete", restore, f"head -c -1 {file} | {{}}")
    expect(1, "set TMPDIR", restore, f"trap '' XFSZ; ulimit -f 100; cat {file} | {{}}")
    assert not target.kvctl.json("scan")
    (spool := source.folder / "spool").mkdir()
    expect(0, "restored", restore, f"cat {file} | TMPDIR={spool} {{}}")
    assert digest(target) == digest(source) and not list(spool.iterdir())


def test_encrypted_directory(source, proxy, target):
    folder, key = source.folder / "encrypted", new_key(source.folder / "key")
    expect(0, "created", backup(source, proxy, "create", folder, *key))
    assert [(f.name, f.stat().st_mode & 0o777) for f in folder.iterdir()] == [("archive", 0o600)]
    expect(0, "created", backup(source, proxy, "create", source.folder / "plain"))
    for verb in ("verify", "restore"):
        expect(1, "not encrypted", backup(target, proxy, verb, source.folder / "plain", *key))
    # The same key as Windows PowerShell saves it.
    (copy := source.folder / "copy").write_text(
        Path(str(key[1])).read_text(), "utf-16", None, "\r\n"
    )
    expect(0, "restored", backup(target, proxy, "restore", folder, key[0], copy))
    assert digest(target) == digest(source)


def test_no_url_becomes_a_directory(source, proxy, tmp_path):
    recover = [source.programs / "kvnode", "recover", "--from", source.data(1), "--dry-run"]
    commands = [backup(source, proxy, "create", url) for url in ("gs://b/k", "s3:/b/k", "s3://b")]
    commands += [[*recover, "--backup", place] for place in ("s3://b/k", "-")]
    commands += [source.kvctl.command("export", "s3://b/k")]
    commands += [[source.programs / "kvctl", "certs", "init", "s3://b/k", "--nodes", "1=a"]]
    for command in commands:
        expect(2, "expected", command, f"cd {tmp_path} && {{}}")
    assert not list(tmp_path.iterdir())


def test_local_directories_with_reserved_names(source, mock, tmp_path):
    line = f"cd {tmp_path} && {{}}"
    assert "./-" not in expect(1, "no backup header", backup(source, mock, "verify", "-"), line)
    for folder in ("-", "s3:/b/x"):
        (tmp_path / folder).mkdir(parents=True)
    expect(0, "created", backup(source, mock, "create", "./s3:/b/x"), line)
    expect(1, "use ./-", backup(source, mock, "restore", "-"), line)
    expect(1, "use ./s3:/b/x", backup(source, mock, "verify", "s3://b/x"), line)
    expect(2, "use ./s3:/b/x", backup(source, mock, "verify", "s3:/b/x"), line)
    expect(0, "verified", backup(source, mock, "verify", "./s3:/b/x"), line)


def test_pipe_is_kept_if_the_cluster_is_unreachable(source):
    with socket.socket() as closed:
        closed.bind((HOST, 0))
        kvctl = source.kvctl.using(endpoints=f"{HOST}:{closed.getsockname()[1]}", timeout="200ms")
        restore = kvctl.command("backup", "restore", "-")
        expect(5, "still in the pipe", restore, "echo still in the pipe | ({}; s=$?; cat; exit $s)")


DENIED, BUSY = error(403, "AccessDenied"), error(503, "SlowDown")
UNSUPPORTED, GONE = error(501, "NotImplemented"), error(404, "NoSuchUpload")
CONFLICT = error(409, "ConditionalRequestConflict")
UNSUPPORTED_400, INVALID = error(400, "NotImplemented"), error(400, "InvalidArgument")


@pytest.mark.parametrize(
    ("faults", "is_readable", "is_contested", "code"),
    [
        pytest.param([], False, False, 0, id="write-only"),
        pytest.param([], False, True, 4, id="write-only-contested"),
        pytest.param([DENIED], False, False, 7, id="write-only-denied", marks=pytest.mark.full),
        pytest.param([UNSUPPORTED], False, True, 7, id="write-only-no-conditions"),
        pytest.param(
            [NO_RESPONSE], False, False, 6, id="write-only-repeated", marks=pytest.mark.full
        ),
        pytest.param([NO_RESPONSE], True, False, 0, id="repeated"),
        pytest.param([UNSUPPORTED], True, True, 4, id="no-conditions-contested"),
        pytest.param([UNSUPPORTED_400], True, False, 0, id="no-conditions-400"),
        pytest.param([INVALID], True, False, 0, id="invalid-condition"),
        pytest.param([INVALID], True, True, 4, id="invalid-condition-contested"),
        pytest.param([error(200, "PreconditionFailed")], True, True, 4, id="late-refusal"),
        pytest.param([BUSY], True, True, 4, id="repeated-contested"),
        pytest.param([CONFLICT], True, False, 0, id="conflict"),
        pytest.param([CONFLICT], True, True, 4, id="conflict-contested"),
        pytest.param([CONFLICT, CONFLICT], True, False, 5, id="lasting-conflict"),
        pytest.param([CONFLICT, GONE], True, False, 5, id="conflict-ends-upload"),
        pytest.param([CONFLICT, GONE], True, True, 4, id="conflict-ends-upload-contested"),
        pytest.param([CUT_REQUEST, CUT_REQUEST], True, False, 6, id="unanswered"),
        pytest.param([CUT_REQUEST, GONE], True, False, 6, id="still-assembling"),
    ],
)
def test_outcome_of_the_completion(source, mock, faults, is_readable, is_contested, code):
    pending = list(faults)

    def choose(method: str, path: str) -> Fault:
        if not is_completion(method, path):
            return DENIED if method == "GET" and not is_readable else None
        if is_contested and mock.content is None:
            # The other writer's object has the same size, so only its header tells it apart.
            mock.content = bytes(len(mock.part))
        return pending.pop(0) if pending else None

    mock.choose = choose
    expect(code, MOCK_URL, backup(source, mock, "create", MOCK_URL), "AWS_MAX_ATTEMPTS=2 {}")
    assert not pending
    assert (mock.content == mock.part) == (code == 0 or NO_RESPONSE in faults)


@pytest.mark.parametrize(
    "refusal", [UNSUPPORTED, UNSUPPORTED_400, INVALID], ids=["501", "400", "other"]
)
def test_an_upload_that_cannot_be_protected_is_refused_at_once(source, mock, refusal):
    # A second request has no condition.
    pending = [refusal]

    def choose(method: str, path: str) -> Fault:
        if method == "GET":
            return DENIED
        return pending.pop() if pending and "uploadId=" in path else None

    mock.choose = choose
    expect(7, "grant s3:GetObject", backup(source, mock, "create", MOCK_URL))
    assert mock.settings is None


@pytest.mark.parametrize(
    "fault",
    [error(400, "BadDigest"), error(400, "Throttling"), error(200, "InternalError")],
    ids=["damaged", "throttled", "late-error"],
)
def test_a_part_is_sent_again(source, mock, fault):
    pending = [fault]
    mock.choose = lambda method, _: pending.pop() if pending and method == "PUT" else None
    expect(0, "retrying", backup(source, mock, "create", MOCK_URL))
    pending.append((206, "short", {"Content-Range": f"bytes 0-9/{len(mock.content)}"}))
    mock.choose = lambda *_: pending.pop() if pending else None
    expect(0, "retrying", backup(source, mock, "verify", MOCK_URL))


@pytest.mark.parametrize("seconds", [-3600, 3600])
def test_a_wrong_clock(source, mock, seconds):
    mock.clock_offset = seconds
    for code, verb, text in ((0, "create", "created"), (4, "create", "exists"), (0, "verify", "")):
        expect(code, text, backup(source, mock, verb, MOCK_URL), "AWS_MAX_ATTEMPTS=2 {}")


def test_retry_after(source, mock):
    times: list[float] = []

    def choose(*_: str) -> Fault:
        times.append(time.monotonic())
        return error(503, "SlowDown", headers={"Retry-After": "1"}) if len(times) == 1 else None

    mock.choose = choose
    expect(0, "created", backup(source, mock, "create", MOCK_URL))
    assert times[1] - times[0] >= 1
    mock.choose = lambda *_: error(503, "SlowDown", headers={"Retry-After": "86400"})
    report = expect(5, "retry after", backup(source, mock, "verify", MOCK_URL))
    assert "after 1 attempt" in report


@pytest.mark.parametrize(
    "refusal",
    [
        error(301, "PermanentRedirect", headers={"x-amz-bucket-region": "eu-other-2"}),
        error(400, "AuthorizationHeaderMalformed", "<Region>eu-other-2</Region>"),
    ],
    ids=["301", "400"],
)
def test_bucket_in_another_region(source, mock, refusal):
    mock.choose = lambda *_: refusal
    for verb in ("create", "verify"):
        expect(1, "set AWS_REGION=eu-other-2", backup(source, mock, verb, MOCK_URL))


def test_an_archived_object_is_not_replaced(source, mock):
    mock.choose = lambda method, _: error(403, "InvalidObjectState") if method == "GET" else None
    expect(4, "already exists", backup(source, mock, "create", MOCK_URL))


def test_storage_class_and_server_side_encryption(source, mock):
    expect(2, "--s3-sse", backup(source, mock, "create", MOCK_URL, "--s3-sse", "a\r\nHost: b"))
    flags = ["--s3-storage-class", "STANDARD_IA", "--s3-sse", "aws:kms", "--s3-sse-kms-key-id", "k"]
    expect(0, "created", backup(source, mock, "create", MOCK_URL, *flags))
    assert mock.settings.items() >= {
        ("x-amz-storage-class", "STANDARD_IA"),
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "k"),
    }


@pytest.mark.full
def test_store_that_is_busy_at_first(source, mock):
    times: list[float] = []

    def choose(*_: str) -> Fault:
        # The last refusal comes after the 10 s for which a silent endpoint is retried.
        is_busy = not times or times[-1] - times[0] < 11
        times.append(time.monotonic())
        return BUSY if is_busy else None

    mock.choose = choose
    expect(0, "created", backup(source, mock, "create", MOCK_URL))


@pytest.mark.release("b4924f01")
def test_time_of_the_last_backup(programs, old_programs, port, proxy):
    def recorded() -> int:
        return int(cluster.http().metric("kv_last_backup_time_seconds"))

    with Cluster(programs, port + 2, 1, partitions=1, has_http=True) as cluster:
        cluster.start_all().kvctl.run("upgrade", "finalize")
        expect(1, "incomplete", backup(cluster, proxy, "create", "-"), "{} >/dev/full")
        assert recorded() == 0 and cluster.kvctl.json("status")[0]["last_backup_at_ms"] is None
        for name in ("first", "second"):
            (created,) = cluster.kvctl.json("backup", "create", cluster.folder / name)
        assert created["created_at_ms"] // 1000 <= recorded() <= time.time()
        assert re.search(r"^Last backup: 2", cluster.kvctl.run("status"), re.MULTILINE)
        # The cluster map of the second backup must not include the time of the first.
        cluster.kvctl.using(programs=old_programs).run("backup", "verify", cluster.folder / name)


def peak_mib(command: list[object]) -> float:
    """Run a command that must succeed, and return its peak memory."""
    peak = 0.0
    with started(command, subprocess.DEVNULL, 2) as process:
        deadline = time.monotonic() + BUILD_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            # A process that is exiting has no memory to report.
            with suppress(IndexError):
                peak = max(peak, memory_mib(process.pid, "VmHWM"))
            time.sleep(0.02)
        assert process.returncode == 0
    return peak


def test_round_trip_under_faults(programs, port, is_short, store, proxy, target):
    records = 40 if is_short else 10_000
    url, key = f"s3://{BUCKET}/large", new_key(store.folder / "large.key")
    numbers, is_halfway = itertools.count(1), Event()
    cuts = itertools.cycle((CUT_REQUEST, CUT_RESPONSE))

    def choose(_: str, path: str) -> Fault:
        if f"partNumber={2 if is_short else 150}&" in path and not is_halfway.is_set():
            is_halfway.set()
            return CUT_REQUEST
        return None if next(numbers) % (3 if is_short else 20) else next(cuts)

    proxy.choose = choose
    with Cluster(programs, port + 2, 1, partitions=2) as large, ThreadPoolExecutor() as pool:
        load(large, records, VALUE_BYTES)
        created = pool.submit(peak_mib, backup(large, proxy, "create", url, *key, "--rate", 0))
        while not is_halfway.wait(0.1):
            assert not created.done(), f"the upload ended early: {created.result()}"
        # The store takes too long to restart for the short form.
        if not is_short:
            store.restart()
        peaks = {"create": created.result()}
        expected = digest(large)
    for verb in ("verify", "restore"):
        peaks[verb] = peak_mib(backup(target, proxy, verb, url, *key))
    assert digest(target) == expected
    assert int(target.kvctl.run("scan", "--count")) == records
    print(f"{records * VALUE_BYTES} bytes, {proxy.faults} cut connections, peak MiB: {peaks}")
    assert proxy.faults >= 5 and max(peaks.values()) < MAXIMUM_MIB


def test_wrong_key_and_flipped_bit(source, store, proxy, target):
    name = "a b/c+d%20=é?#"
    url, key = f"s3://{BUCKET}/{name}", new_key(store.folder / "key")
    expect(0, "created", backup(source, proxy, "create", url, *key))
    status, intact = store.request("GET", "/" + quote(name))
    assert status == 200 and b"default" not in intact
    expect(4, "already exists", backup(source, proxy, "create", url))
    flipped = bytearray(intact)
    flipped[len(intact) // 2] ^= 1
    assert store.request("PUT", "/flipped", bytes(flipped))[0] == 200
    for verb in ("verify", "restore"):
        other = new_key(store.folder / "other.key")
        expect(1, "wrong encryption key", backup(target, proxy, verb, url, *other))
        expect(1, "is encrypted", backup(target, proxy, verb, url))
        expect(1, "damaged", backup(target, proxy, verb, f"s3://{BUCKET}/flipped", *key))
    assert not target.kvctl.json("scan")
    expect(0, "restored", backup(target, proxy, "restore", url, *key))
    assert digest(target) == digest(source)
    assert target.kvctl.json("get", "cart", "--keyspace", "carts")[0]["value"] == "tea"


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_interrupted_upload(source, store, proxy, how):
    url, has_parts = f"s3://{BUCKET}/interrupted", Event()

    def choose(method: str, path: str) -> Fault:
        if not is_completion(method, path):
            return None
        has_parts.set()
        return CUT_REQUEST

    proxy.choose = choose
    before = store.unfinished_uploads()
    with started(backup(source, proxy, "create", url), 2, 2) as process:
        assert has_parts.wait(WAIT_SECONDS)
        process.send_signal(how)
        assert process.wait(WAIT_SECONDS) == -how
    assert store.unfinished_uploads() == before + (how == signal.SIGKILL)
    expect(1, "incomplete", backup(source, proxy, "verify", url))


@pytest.mark.full
@pytest.mark.parametrize(
    ("name", "faults", "code"),
    [
        ("late-error", [error(200, "InternalError")], 0),
        ("lost-response", [CUT_RESPONSE, GONE], 0),
        ("no-conditions", [UNSUPPORTED], 0),
        ("refused", [error(200, "InvalidPart")], 1),
    ],
)
def test_completion(source, store, proxy, name, faults, code):
    url, pending, before = f"s3://{BUCKET}/{name}", list(faults), store.unfinished_uploads()
    proxy.choose = lambda *request: pending.pop(0) if pending and is_completion(*request) else None
    expect(code, url, backup(source, proxy, "create", url))
    expect(code, url, backup(source, proxy, "verify", url))
    assert not pending and store.unfinished_uploads() == before


@pytest.mark.full
def test_concurrent_writer(source, store, proxy):
    def choose(method: str, _: str) -> None:
        if method == "PUT":
            store.request("PUT", "/contested", b"first")

    proxy.choose = choose
    expect(4, "already exists", backup(source, proxy, "create", f"s3://{BUCKET}/contested"))
    assert store.request("GET", "/contested") == (200, b"first")


def test_refusals_of_the_store(source, proxy):
    def create(*more: str, bucket: str = BUCKET) -> list[object]:
        words = source.kvctl.command("backup", "create", f"s3://{bucket}/never")
        return ["env", *variables(proxy.server_port), *more, *words]

    direct = variables(proxy.store.port)[0]
    expect(7, "SignatureDoesNotMatch", create("AWS_SECRET_ACCESS_KEY=wrong", direct))
    proxy.choose = lambda *_: error(404, "NoSuchBucket")
    expect(1, "NoSuchBucket", create(bucket="missing"))
    proxy.choose = lambda *_: error(400, "InvalidToken", "<Message>no/such+token</Message>")
    assert "such+token" not in expect(1, "InvalidToken", create("AWS_SESSION_TOKEN=no/such+token"))
    proxy.choose, proxy.faults = lambda *_: error(307, "TemporaryRedirect"), 0
    expect(1, "redirects are not followed", create())
    assert proxy.faults == 1
    proxy.choose = lambda *_: BUSY
    expect(5, "after 2 attempts", create("AWS_MAX_ATTEMPTS=2"))


def test_https(source, store):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(source.certs / "node-1.crt", source.certs / "node-1.key")
    proxy = Proxy(store, context)
    port = proxy.server_port
    env = ["env", *variables(port), f"AWS_ENDPOINT_URL_S3=https://{HOST}:{port}", "no_proxy=*"]
    create = source.kvctl.command("backup", "create", f"s3://{BUCKET}/https")
    expect(5, "after 1 attempt: SSL certificate", [*env, *create])
    expect(0, "created", [*env, f"AWS_CA_BUNDLE={source.certs}/ca.crt", *create])
    assert not proxy.violations


def test_increments_in_the_store(source, proxy):
    key = new_key(source.folder / "key")
    full, increment = f"s3://{BUCKET}/chain/full", f"s3://{BUCKET}/chain/increment"
    expect(1, "does not exist", backup(source, proxy, "create", increment, "--base", full, *key))
    expect(0, "created", backup(source, proxy, "create", full, *key))
    expect(4, "give its key", backup(source, proxy, "create", increment, "--base", full))
    expect(0, "stores 0 B", backup(source, proxy, "create", increment, "--base", full, *key))
    expect(0, full, backup(source, proxy, "verify", increment, *key))
    scan = source.kvctl.command("scan", "-k", "carts", "--from-backup", increment, *key)
    expect(0, "tea", ["env", *variables(proxy.server_port), *scan])


@pytest.mark.full
def test_a_stalled_base_does_not_repeat_the_cut(source, proxy):
    """A view ends after 30 s without a renewal. A new cut would have the later write."""
    full, increment = f"s3://{BUCKET}/stalled/full", f"s3://{BUCKET}/stalled/increment"
    expect(0, "created", backup(source, proxy, "create", full))
    is_uploading, stalls = Event(), []

    def choose(method: str, target: str) -> None:
        if method == "POST":
            is_uploading.set()
        if is_uploading.is_set() and target.endswith("/full") and not stalls:
            stalls.append(source.kvctl.run("put", "later", "1"))
            time.sleep(35)

    proxy.choose = choose
    expect(0, "stores 0 B", backup(source, proxy, "create", increment, "--base", full))
    assert stalls
    source.kvctl.run("del", "later")


@pytest.mark.full
def test_requests_of_the_longest_chain(programs, port, proxy):
    """Each link costs one request per data file, and a few for its header and its manifest."""
    links, requests = [f"s3://{BUCKET}/long/{number}" for number in range(25)], []
    proxy.choose = lambda method, _: requests.append(method)
    with Cluster(programs, port + 2, 1, partitions=32) as cluster:
        load(cluster, 1000, 100)
        expect(0, "created", backup(cluster, proxy, "create", links[0]))
        for base, link in itertools.pairwise(links):
            cluster.kvbench("--op", "fill", "-k", "default", "--keys", 1000, "--value-size", 100)
            requests.clear()
            expect(0, "created", backup(cluster, proxy, "create", link, "--base", base))
        created = len(requests)
        expect(0, links[0], backup(cluster, proxy, "verify", links[-1]))
    verified = len(requests) - created
    print(f"requests for the 24th increment: {created}; for its verification: {verified}")
    assert max(created, verified) <= len(links) * (32 + 6)
