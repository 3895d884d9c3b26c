"""Kubernetes' own etcd, API server, controller manager and scheduler, and the ways to talk to them.

Invariant: they listen on localhost of the suite's network namespace, and end with the suite.
"""

import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness.stores import KEY, must
from harness.waiting import LIMIT_S, until
from network import SERVICE_RANGE

Object = dict[str, Any]  # a resource, or a part of one, as the API has it
PORT = 6443
CONTROLLERS = ("statefulset,job,disruption,endpointslice,persistentvolume-binder,pvc-protection,serviceaccount,"
               "garbagecollector")


class Refused(Exception):
    """An error of the API server."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status} {message}")
        self.status = status


class ControlPlane:
    """Starts the four programs, and is their administrator."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.token = folder, secrets.token_hex()
        self.certificate, self.key, self.config = folder / "tls.crt", folder / "tls.key", folder / "kubeconfig"
        self.processes: dict[str, subprocess.Popen] = {}
        folder.mkdir()
        self._write_credentials()
        self.tls = ssl.create_default_context(cafile=self.certificate)
        self._start("etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls=http://127.0.0.1:2379",
                    "--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
        self._start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
                    "--advertise-address=127.0.0.1", f"--secure-port={PORT}", "--endpoint-reconciler-type=none",
                    "--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens.csv",
                    "--authorization-mode=RBAC", f"--service-account-issuer=https://127.0.0.1:{PORT}",
                    "--service-account-key-file=tls.crt", "--service-account-signing-key-file=tls.key",
                    f"--service-cluster-ip-range={SERVICE_RANGE}", "--kubelet-preferred-address-types=InternalIP",
                    # No controller would take the taint away. The gate, on by default from 1.35, gives pods their zone.
                    "--disable-admission-plugins=TaintNodesByCondition",
                    "--feature-gates=PodTopologyLabelsAdmission=true")
        until("the API server is ready", self._is_ready)
        client = [f"--kubeconfig={self.config}", "--secure-port=0", "--leader-elect=false"]
        self._start("kube-controller-manager", *client, f"--controllers={CONTROLLERS}")
        # A pod whose claim is bound during a scheduling attempt can otherwise wait five minutes for the next one.
        self._start("kube-scheduler", *client, "--pod-max-in-unschedulable-pods-duration=5s")

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """One request. It raises `Refused`."""
        with self._send(method, path, body) as answer:
            return json.load(answer)

    def create(self, path: str, name: str, **fields: Any) -> Object:
        """Creates a resource in the collection at `path`."""
        return self.call("POST", path, {**fields, "metadata": {"name": name, **fields.get("metadata", {})}})

    def watch(self, path: str, changed: Callable[[Object], None] = lambda _: None) -> dict[tuple[str, str], Object]:
        """The resources of a collection by namespace and name. A thread keeps them current, and calls `changed`."""
        found: dict[tuple[str, str], Object] = {}

        def follow() -> None:
            with self._send("GET", f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400", limit_s=None) as events:
                for event in map(json.loads, events):
                    resource = event["object"]
                    key = resource["metadata"].get("namespace", ""), resource["metadata"]["name"]
                    if event["type"] == "DELETED":
                        del found[key]
                        resource["metadata"].setdefault("deletionTimestamp", "past")
                    else:
                        found[key] = resource
                    changed(resource)
            raise RuntimeError(f"the watch of {path} has ended")

        threading.Thread(target=follow, daemon=True).start()
        return found

    def run(self, program: str, *words: str | Path, given: str = "") -> subprocess.CompletedProcess[str]:
        """Runs helm or kubectl. A warning, such as that of a pod below the security level, is an error."""
        done = subprocess.run([_program(program), *words], env={"HOME": self.folder, "KUBECONFIG": self.config},
                              input=given, text=True, capture_output=True, timeout=3 * LIMIT_S)
        # The client library of Kubernetes says so when helm itself ends a watch.
        said = [line for line in done.stderr.splitlines() if "watch ended with error" not in line]
        warnings = [line for line in said if "warning" in line.lower()]
        assert not warnings, f"{program} warns: {warnings}"
        return done

    def _write_credentials(self) -> None:
        must("openssl", "req", "-x509", *KEY, "-keyout", self.key, "-out", self.certificate, "-subj", "/CN=kubernetes",
             "-addext", "subjectAltName=IP:127.0.0.1")
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        server = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": str(self.certificate)}
        self.config.touch(0o600)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))

    def _start(self, program: str, *flags: str) -> None:
        with open(self.folder / f"{program}.log", "wb") as log:
            self.processes[program] = subprocess.Popen([_program(program), *flags], cwd=self.folder, env={},
                                                       stdout=log, stderr=subprocess.STDOUT)

    def _is_ready(self) -> bool:
        for program, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{program} has ended: {(self.folder / f'{program}.log').read_text()[-250:]}")
        try:
            self._send("GET", "/readyz").close()
        except (OSError, Refused):
            return False
        return True

    def _send(self, method: str, path: str, body: Object | None = None,
              limit_s: float | None = LIMIT_S) -> http.client.HTTPResponse:
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        connection = http.client.HTTPSConnection("127.0.0.1", PORT, timeout=limit_s, context=self.tls)
        connection.request(method, path, None if body is None else json.dumps(body),
                           {"Authorization": f"Bearer {self.token}", "Content-Type": kind, "Connection": "close"})
        answer = connection.getresponse()
        if answer.status >= 300:
            raise Refused(answer.status, answer.read().decode())
        return answer


def path_of(resource: Object, collection: str) -> str:
    """The path of a resource of the core API that is in a namespace."""
    return f"/api/v1/namespaces/{resource['metadata']['namespace']}/{collection}/{resource['metadata']['name']}"


def _program(name: str) -> Path:
    return Path(os.environ["OTTLA_KUBERNETES_BIN"]) / name
