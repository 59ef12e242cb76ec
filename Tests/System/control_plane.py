"""Runs the control plane of Kubernetes on loopback. It contacts only the given etcd ports."""

import json
import secrets
from collections.abc import Generator, Iterable
from contextlib import closing
from typing import Any

from System import tools
from System.credentials import PLAINTEXT, Credentials
from System.http_client import HTTPClient
from System.processes import HOST, Nodes, require, run

CORE = "/api/v1/namespaces/default"
# Config maps bypass the API server's cache, so their lists and watches reach the store.
UNCACHED, CACHED = f"{CORE}/configmaps", f"{CORE}/secrets"
MERGE = {"Content-Type": "application/merge-patch+json"}


class ControlPlane(Nodes):
    wait_seconds = 120

    def __init__(self) -> None:
        self.programs = tools.required_conda_programs("kubernetes")
        super().__init__()
        self.certificate, self.key = self.folder / "api.crt", self.folder / "api.key"
        run(
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
            *("-nodes", "-subj", "/CN=api", "-addext", f"subjectAltName=IP:{HOST}"),
            *("-keyout", self.key, "-out", self.certificate),
        )
        (self.folder / "token").write_text(token := secrets.token_hex())
        (self.folder / "users").write_text(f"{token},admin,admin,system:masters\n")
        admin = Credentials(self.certificate, token_file=self.folder / "token")
        self.api = HTTPClient(self.reserve_port(), admin)
        server = {"server": f"https://{HOST}:{self.api.port}", "certificate-authority": "api.crt"}
        config = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.folder / "config").write_text(json.dumps(config))
        self.config = f"--kubeconfig={self.folder / 'config'}"

    def start_api_server(self, ports: Iterable[int], user: Credentials = PLAINTEXT) -> None:
        scheme = "https" if user.authority else "http"
        store = ["--etcd-servers=" + ",".join(f"{scheme}://{HOST}:{port}" for port in ports)]
        if user.certificate:
            store += [f"--etcd-cafile={user.authority}", f"--etcd-certfile={user.certificate}"]
            store += [f"--etcd-keyfile={user.certificate.with_suffix('.key')}"]
        self.api_server = self.start(
            *(self.programs / "kube-apiserver", *store, "--etcd-compaction-interval=45s"),
            *(f"--bind-address={HOST}", f"--secure-port={self.api.port}"),
            *(f"--advertise-address={HOST}", "--endpoint-reconciler-type=none"),
            *(f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={self.key}"),
            f"--service-account-key-file={self.certificate}",
            f"--service-account-signing-key-file={self.key}",
            *(
                f"--service-account-issuer=https://{HOST}",
                "--service-cluster-ip-range=192.0.2.0/24",
            ),
            *(f"--token-auth-file={self.folder / 'users'}", "--watch-cache-sizes=configmaps#0"),
            *("--event-ttl=2s", "--lease-reuse-duration-seconds=1"),
            # No kubelet exists that could mark a node as ready.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        self.wait_until(lambda: require((r := self.api.get("/readyz")).status == 200, r.text))
        self.wait_until(lambda: self.get(CORE))

    def stop_api_server(self) -> None:
        self.processes.remove(self.api_server)
        self.api_server.kill()
        self.api_server.wait()

    def start_controllers(self) -> None:
        """Both programs exit if they lose their leader election, which fails the test."""
        shared = [self.config, "--secure-port=0"]
        shared += ["--leader-elect-lease-duration=70s", "--leader-elect-renew-deadline=60s"]
        self.start(self.programs / "kube-scheduler", *shared)
        self.start(
            *(self.programs / "kube-controller-manager", *shared),
            *("--controllers=*,-nodelifecycle", f"--flex-volume-plugin-dir={self.folder / 'flex'}"),
        )

    def kubectl(self, *words: object) -> str:
        return run(self.programs / "kubectl", self.config, "--cache-dir", self.folder, *words)

    def send(self, line: str, body: Any = None) -> Any:
        reply = self.api.send(line, body, MERGE if line.startswith("PATCH") else None)
        require(reply.status < 300, f"{line}: {reply.status} {reply.text:.500}")
        return reply.json

    def get(self, path: str) -> Any:
        return self.send(f"GET {path}")

    def create(self, path: str, name: str, **fields: Any) -> Any:
        return self.send(f"POST {path}", {"metadata": {"name": name}, **fields})

    def watch(self, path: str, version: int, seconds: int = 20) -> Generator[Any, None, None]:
        """Yield the events after a resource version."""
        line = f"GET {path}?watch=1&resourceVersion={version}&timeoutSeconds={seconds}"
        with closing(self.api.open(line)) as connection:
            response = connection.getresponse()
            require(response.status == 200, f"{line}: {response.status}")
            yield from map(json.loads, response)


def version_of(resource: Any) -> int:
    return int(resource["metadata"]["resourceVersion"])


def names_in(listing: Any) -> list[str]:
    return [item["metadata"]["name"] for item in listing["items"]]
