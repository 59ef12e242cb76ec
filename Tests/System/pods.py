"""Runs the manifests and the manual's Kubernetes commands without a container engine.

`Kubernetes` is a model of the API server, the controllers and the kubelet. It takes every command
line, variable, mount and probe from the manifests, and starts the containers in namespaces.
"""

import http.client
import importlib
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from System.namespaces import Container, Hosts
from System.processes import ROOT, STEP_SECONDS, Failure, attempt, note, require, run

MANIFESTS = ROOT / "deploy/kubernetes"
MANUAL = ROOT / "deploy/kubernetes/README.md"
DOCKERFILE = ROOT / "deploy/docker/Dockerfile"
COMPOSE_FILE = ROOT / "deploy/docker/compose.yaml"
NODES = "app.kubernetes.io/name=kvstore"

# Passes each call to `Kubernetes.shell` through files.
KUBECTL = r"""kubectl() {
    local call; call=$(mktemp -d /srv/calls/XXXXXX)
    printf '%s\0' "$@" >"$call/words"
    if [ "${!#}" = - ]; then cat >"$call/input"; fi
    touch "$call/sent"
    until [ -s "$call/code" ]; do sleep 0.02; done
    cat "$call/output"
    return "$(<"$call/code")"
}"""


def documents(text: str) -> list[Any]:
    """kubernetes-validate depends on PyYAML."""
    return list(importlib.import_module("yaml").safe_load_all(text))


def instruction(name: str) -> str:
    """Return the arguments of the only such instruction in the Dockerfile's last stage."""
    stage = DOCKERFILE.read_text().replace("\\\n", "").split("\nFROM ")[-1]
    found: list[str] = re.findall(rf"^{name} (.*)", stage, re.MULTILINE)
    require(len(found) == 1, f"the Dockerfile's last stage must have one {name} instruction")
    return found[0]


def image_in(root: Path) -> Container:
    variables = dict(word.split("=", 1) for word in instruction("ENV").split())
    return Container(root, user=instruction("USER"), environment=variables)


def manual_block(text: str, page: Path = MANUAL) -> str:
    """Return the only shell block of a page that contains `text`."""
    blocks: list[str] = re.findall(r"(?ms)^```sh\n(.*?)^```", page.read_text())
    found = [block for block in blocks if text in block]
    require(len(found) == 1, f"{page} must have one shell block with '{text}'")
    return found[0]


@dataclass
class Pod:
    spec: Any
    container: Container
    process: "subprocess.Popen[bytes]"
    is_ready: bool = False
    # The preStop hook of a pod that was deleted.
    hook: "subprocess.Popen[bytes] | None" = None
    is_stopping: bool = False

    @property
    def process_id(self) -> int:
        return int(run("pgrep", "--parent", self.process.pid))

    def command(self, *words: object) -> list[object]:
        """Return the command line that runs `words` inside the running container."""
        user, group = self.container.user.split(":")
        enter = ["nsenter", "--target", self.process_id, "--mount", "--pid", "--net", "--root"]
        return [*enter, "--wd", "-S", user, "-G", group, *self.container.variables(), *words]

    def passes(self, kind: str) -> bool:
        (container,) = self.spec["containers"]
        probe = container[kind]["httpGet"]
        require(probe["scheme"] == "HTTPS", f"the {kind} does not use HTTPS")
        (port,) = (p["containerPort"] for p in container["ports"] if p["name"] == probe["port"])
        # The kubelet does not verify the certificate.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(
            self.container.address, port, timeout=container[kind]["timeoutSeconds"], context=tls
        )
        try:
            connection.request("GET", probe["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()


class Kubernetes:
    """The namespace `default`. Its controllers run while `until` or `shell` waits."""

    def __init__(self, hosts: Hosts, image: Container) -> None:
        self.hosts, self.image = hosts, image
        self.objects: dict[str, Any] = {}
        self.pods: dict[str, Pod] = {}
        self.jobs: dict[str, Pod] = {}
        self.claims: dict[str, Path] = {}
        self.home = hosts.volume("operator", "0:0")
        shutil.copytree(MANIFESTS, self.home / "deploy/kubernetes")
        (self.home / "calls").mkdir()

    # --- The kubelet and the controllers ---

    def start(self, *command: object) -> "subprocess.Popen[bytes]":
        """Start a process whose exit is not a failure."""
        process = self.hosts.start(*command)
        self.hosts.processes.remove(process)
        return process

    def volume(self, spec: Any, source: Any) -> Path:
        folder = Path(tempfile.mkdtemp(dir=self.hosts.folder))
        # A volume belongs to root, and the pod uses it through its group.
        os.chown(folder, 0, spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        if "persistentVolumeClaim" in source:
            return self.claims.setdefault(source["persistentVolumeClaim"]["claimName"], folder)
        for name, text in self.objects[f"secret/{source['secret']['secretName']}"]["data"].items():
            (folder / name).write_text(text)
            (folder / name).chmod(source["secret"]["defaultMode"])
        return folder

    def run_pod(self, name: str, spec: Any, *names: str) -> Pod:
        (settings,) = spec["containers"]
        user = "{runAsUser}:{runAsGroup}".format(**spec["securityContext"])
        require(user == self.image.user, "the pod and the image have different users")
        container = replace(self.image, name=name, environment=dict(self.image.environment))
        container.is_read_only = settings["securityContext"]["readOnlyRootFilesystem"]
        for source in settings.get("envFrom", []):
            ((kind, reference),) = source.items()
            key = f"{kind.removesuffix('Ref').lower()}/{reference['name']}"
            container.environment |= self.objects[key]["data"]
        fields = {"metadata.name": name, "metadata.namespace": "default"}
        for variable in settings.get("env", []):
            path = variable["valueFrom"]["fieldRef"]["fieldPath"]
            container.environment[variable["name"]] = fields[path]
        volumes = {source["name"]: self.volume(spec, source) for source in spec["volumes"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in settings["volumeMounts"]}
        container.mounts = self.image.mounts | mounts
        self.hosts.connect(container, *names)
        return Pod(spec, container, self.start(*container.command(*settings["command"])))

    def reconcile(self) -> None:
        if not (stateful_set := self.objects.get("statefulset/kvstore")):
            return
        spec = stateful_set["spec"]
        headless = self.objects[f"service/{spec['serviceName']}"]["spec"]
        require(headless["publishNotReadyAddresses"], "the pods cannot resolve each other")
        wanted = [f"kvstore-{spec['ordinals']['start'] + n}" for n in range(spec["replicas"])]
        domain = f"{spec['serviceName']}.default.svc"
        for name in wanted:
            if name not in self.pods:
                pod_spec = dict(spec["template"]["spec"])
                claim = spec["volumeClaimTemplates"][0]["metadata"]["name"]
                source = {"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}}
                pod_spec["volumes"] = [*pod_spec["volumes"], source]
                self.pods[name] = self.run_pod(name, pod_spec, f"{name}.{domain}")
        for name, pod in list(self.pods.items()):
            if name not in wanted:
                self.delete(pod)
            self.supervise(name, pod)
        names = {f"{name}.{domain}": pod.container.address for name, pod in self.pods.items()}
        ready = [pod.container.address for pod in self.pods.values() if pod.is_ready]
        self.hosts.publish(names | ({"kvstore": ready[0]} if ready else {}))

    def supervise(self, name: str, pod: Pod) -> None:
        pod.is_ready = not pod.hook and pod.passes("readinessProbe")
        if pod.process.poll() is None:
            if pod.hook and pod.hook.poll() is not None and not pod.is_stopping:
                pod.is_stopping = True
                attempt("pkill", "--parent", pod.process.pid)
        elif pod.hook:
            del self.pods[name]
        else:
            pod.process = self.start(*pod.container.command(*pod.spec["containers"][0]["command"]))

    def delete(self, pod: Pod) -> None:
        if pod.hook:
            return
        hook = pod.spec["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
        try:
            pod.hook = self.start(*pod.command(*hook))
        except Failure:
            # A container that is not running has no hook to wait for.
            pod.hook = self.start("true")

    def lose_volume(self, name: str) -> None:
        """Kill a pod, so that the next one of its name starts with an empty volume."""
        process = self.pods.pop(name).process
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        del self.claims[f"data-{name}"]

    def until(self, is_true: Callable[[], object], what: str) -> None:
        deadline = time.monotonic() + STEP_SECONDS
        while True:
            self.reconcile()
            if is_true():
                return
            require(time.monotonic() < deadline, f"timed out waiting for {what}")
            time.sleep(0.05)

    # --- kubectl ---

    def shell(self, script: str) -> None:
        """Run commands of the manual on the operator's machine."""
        machine = replace(self.image, user="0:0", mounts=self.image.mounts | {"/srv": self.home})
        machine.environment = {k: v for k, v in self.image.environment.items() if k == "PATH"}
        bash = self.start(*machine.command("bash", "-ec", f"cd /srv; {KUBECTL}\n{script}"))
        while bash.poll() is None:
            self.until(lambda: bash.poll() is not None or any(self.calls()), "the commands")
            for call in self.calls():
                (call / "sent").unlink()
                code, output = self.kubectl((call / "words").read_text().split("\0")[:-1], call)
                (call / "output").write_text(output)
                (call / "code").write_text(str(code))
        require(bash.returncode == 0, f"exit code {bash.returncode} of:\n{script}")

    def calls(self) -> Iterator[Path]:
        return (sent.parent for sent in sorted(self.home.glob("calls/*/sent")))

    def apply(self, *items: Any) -> None:
        for item in items:
            name = item["metadata"]["name"]
            self.objects[f"{item['kind'].lower()}/{name}"] = item
            if item["kind"] == "Job":
                require(name not in self.jobs, f"the Job {name} exists")
                self.jobs[name] = self.run_pod(name, item["spec"]["template"]["spec"])

    def secret(self, name: str, flags: list[str]) -> Any:
        data: dict[str, str] = {}
        for flag, _, value in (flag.partition("=") for flag in flags):
            if flag == "--from-env-file":
                lines = (self.home / value).read_text().splitlines()
                data |= dict(line.split("=", 1) for line in lines)
            elif flag == "--from-file":
                key, _, path = value.rpartition("=")
                data[key or Path(path).name] = (self.home / path).read_text()
        return {"kind": "Secret", "metadata": {"name": name}, "data": data}

    def kubectl(self, words: list[str], call: Path) -> tuple[int, str]:
        match words:
            case ["apply" | "create", *_, "--filename", file]:
                path = call / "input" if file == "-" else self.home / file
                self.apply(*documents(path.read_text()))
            case ["create", "secret", "generic", name, *flags]:
                if "--dry-run=client" in flags:
                    return 0, json.dumps(self.secret(name, flags))
                self.apply(self.secret(name, flags))
            case ["create", "job", name, "--from", source]:
                template = self.objects[source]["spec"]["jobTemplate"]
                self.apply({"kind": "Job", "metadata": {"name": name}, **template})
            case ["patch", name, "--patch", patch]:
                data = self.objects[name]["data"] | json.loads(patch)["data"]
                self.objects[name]["data"] = {k: v for k, v in data.items() if v is not None}
            case ["scale", name, "--replicas", count]:
                self.objects[name]["spec"]["replicas"] = int(count)
            case ["rollout", "status", "statefulset/kvstore"]:
                self.until(lambda: all(pod.is_ready for pod in self.pods.values()), "the pods")
            case ["wait", job, "--for", "condition=complete", "--timeout", _]:
                process = self.jobs[job.removeprefix("job/")].process
                self.until(lambda: process.poll() is not None, job)
                require(process.returncode == 0, f"{job} failed")
            case ["logs", job]:
                require(job.removeprefix("job/") in self.jobs, f"{job} does not exist")
            case ["get", "pods", "--selector", selector, "--output", "name"] if selector == NODES:
                return 0, "".join(f"pod/{name}\n" for name in self.pods)
            case ["exec", name, "--", *command]:
                return self.execute(name.removeprefix("pod/"), *command)
            case ["delete", *arguments]:
                self.kubectl_delete(arguments)
            case _:
                raise Failure(f"the model does not know 'kubectl {' '.join(words)}'")
        return 0, ""

    def execute(self, name: str, *command: object) -> tuple[int, str]:
        try:
            code, output, errors = attempt(*self.pods[name].command(*command))
        except (KeyError, Failure):
            return 1, ""
        if code != 0:
            note(errors)
        return code, output

    def kubectl_delete(self, words: list[str]) -> None:
        match words:
            case ["pods", "--selector", selector] if selector == NODES:
                for pod in self.pods.values():
                    self.delete(pod)
                self.until(lambda: not any(pod.hook for pod in self.pods.values()), "the deletion")
            case [name] if name.startswith("pod/"):
                old = self.pods[name.removeprefix("pod/")]
                self.delete(old)
                self.until(lambda: all(pod is not old for pod in self.pods.values()), name)
                # The StatefulSet creates the pod again.
                self.reconcile()
            case ["pvc", "--selector", selector] if selector == NODES:
                require(not self.pods, "a pod still protects its claim")
                self.claims.clear()
            case [name, *flags] if name.startswith(("job/", "pvc/")):
                kind, key = name.split("/")
                found = (self.jobs if kind == "job" else self.claims).pop(key, None)
                require(found or flags == ["--ignore-not-found"], f"{name} does not exist")
            case _:
                raise Failure(f"the model does not know 'kubectl delete {' '.join(words)}'")

    # --- Steps that the checks share ---

    def kvctl(self, *words: object, pod: int = 1) -> str:
        code, output = self.execute(f"kvstore-{pod}", "kvctl", *words, "--timeout", "30s")
        require(code == 0, f"kvctl {words} exited with {code}: {output}")
        return output.strip()

    def wait_ready(self) -> None:
        self.shell("kubectl rollout status statefulset/kvstore")

    def install(self) -> None:
        self.shell(
            manual_block("certs init")
            + manual_block("generic kvstore-certs")
            + manual_block("kvstore.yaml")
        )


def check_members(cluster: Kubernetes) -> None:
    """Follow the manual's steps for a lost volume and for a fourth pod."""
    cluster.shell(manual_block("certs init") + manual_block("generic kvstore-certs"))
    cluster.apply(*documents((MANIFESTS / "kvstore.yaml").read_text()))
    cluster.objects["statefulset/kvstore"]["spec"]["replicas"] = 1
    cluster.until(lambda: cluster.pods["kvstore-1"].passes("startupProbe"), "the first pod")
    require(cluster.pods["kvstore-1"].passes("livenessProbe"), "a pod without a quorum is not live")
    cluster.shell(manual_block("kvstore.yaml"))
    cluster.kvctl("put", "greeting", "hello")
    note("restarting a pod at another address")
    old = cluster.pods["kvstore-2"]
    cluster.delete(old)
    cluster.until(lambda: cluster.pods.get("kvstore-2", old) is not old, "the new pod")
    require(old.process.returncode == 0, "the node did not stop in good order")
    cluster.wait_ready()
    note("replacing a volume")
    cluster.objects["configmap/kvstore"]["data"]["REPLACED"] = "3"
    cluster.lose_volume("kvstore-3")
    cluster.kvctl("members", "replace", 3)
    cluster.wait_ready()
    note("adding a pod")
    definitions = manual_block("certs init").partition("kvctl certs init")[0]
    cluster.shell(definitions + manual_block("add-node") + manual_block("generic kvstore-certs"))
    cluster.shell("kubectl scale statefulset/kvstore --replicas 4")
    cluster.wait_ready()
    cluster.kvctl("moves", "--wait", "4m")
    require(cluster.kvctl("get", "greeting", pod=4) == "hello", "a put was lost")
    require(all(pod.passes("livenessProbe") for pod in cluster.pods.values()), "a pod is not live")
