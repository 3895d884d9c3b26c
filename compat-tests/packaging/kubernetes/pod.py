"""What the kubelet does for one pod: it runs its containers, probes and restarts them, and reports to the API server.

Invariants: one thread does all this for a pod; what a spec asks for and the stand-in cannot do is an error.
"""

import contextlib
import http.client
import itertools
import re
import socket
import threading
import time
from pathlib import Path

from container import Container, Sandbox, expand
from control_plane import ControlPlane, Object, Refused, path_of
from network import PodNetwork
from volumes import Absent, Volumes

TICK_S = 0.1
UNITS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


class Pod:
    """A pod that the scheduler has given to a node."""

    def __init__(self, api: ControlPlane, volumes: Volumes, resource: Object, node_address: str) -> None:
        self.api, self.volumes, self.resource, self.node_address = api, volumes, resource, node_address
        self.namespace, self.name = resource["metadata"]["namespace"], resource["metadata"]["name"]
        self.runs: list[Container] = []
        self.is_ready = False
        self.failed_probes = 0
        self.deleted, self.ended = threading.Event(), threading.Event()

    def run(self, folder: Path, image: Path) -> None:
        """Returns when the pod has been deleted."""
        self.folder, spec = folder, self.resource["spec"]
        self.sandbox = Sandbox(self.resource, image, PodNetwork(), {})
        (main,) = spec["containers"]
        for container in [*spec.get("initContainers", []), main]:
            code = self._keep_running(container, is_main=container is main)
            if code != 0:
                break
        self.sandbox.network.remove()
        self._report("Succeeded" if code == 0 else "Failed")
        self.ended.set()
        self.deleted.wait()
        self._tell("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.resource["metadata"]["uid"]}})

    def _keep_running(self, spec: Object, is_main: bool) -> int | None:
        """Restarts a container as the pod's policy says. Returns its last exit code."""
        if unknown := spec.keys() & {"envFrom", "lifecycle", "restartPolicy"}:
            raise NotImplementedError(f"the stand-in does not know {unknown}")
        policy, phase = self.resource["spec"]["restartPolicy"], "Running" if is_main else "Pending"
        restarts = itertools.count()
        while (variables := self._await_sources(spec)) is not None:
            restart = next(restarts)
            container = Container(self.folder / f"{spec['name']}.{restart}", self.sandbox, spec, variables)
            self.runs.append(container)
            self._report(phase)
            self._attend(container, phase)
            code, self.is_ready = container.exit_code(), False
            if self.deleted.is_set() or policy == "Never" or code == 0 and (not is_main or policy == "OnFailure"):
                return code
            self._report(phase)
            self.deleted.wait(restart and min(5 * 2**restart, 300))
        return None

    def _await_sources(self, spec: Object) -> dict[str, str] | None:
        """The variables of a container, once all that it needs is there. None if the pod is deleted first."""
        while not self.deleted.is_set():
            try:
                self.sandbox.volumes = self.volumes.prepare(self.resource, self.folder / "volumes")
                return self._variables(spec)
            except Absent:
                self.deleted.wait(TICK_S)
        return None

    def _attend(self, container: Container, phase: str) -> None:
        """Returns when the container has ended: by itself, for a failed probe, or because the pod is deleted."""
        startup, liveness, readiness = (Probe(container, kind) for kind in ("startup", "liveness", "readiness"))
        while container.exit_code() is None and not self.deleted.wait(TICK_S):
            with contextlib.suppress(Absent):
                self.volumes.prepare(self.resource, self.folder / "volumes")
            is_alive = startup.passes or startup.ask()
            if is_alive is False or is_alive and liveness.ask() is False:
                break
            is_ready = bool(is_alive and readiness.ask()) and phase == "Running"
            self.failed_probes = readiness.failures
            if is_ready != self.is_ready:
                self.is_ready = is_ready
                self._report(phase)
        container.stop(self.resource["spec"]["terminationGracePeriodSeconds"])

    def _variables(self, spec: Object) -> dict[str, str]:
        variables: dict[str, str] = {}
        for variable in spec.get("env", []):
            source = variable.get("valueFrom")
            value = self._value(spec, source) if source else expand(variable.get("value", ""), variables)
            variables[variable["name"]] = value
        return variables

    def _value(self, spec: Object, source: Object) -> str:
        (kind, reference), = source.items()
        if kind == "fieldRef":
            return self._field(reference["fieldPath"])
        if kind == "resourceFieldRef":
            bound, resource = reference["resource"].split(".")
            return str(-(-_quantity(spec["resources"][bound][resource]) // (_quantity(reference["divisor"]) or 1)))
        data = self.volumes.data(kind.removesuffix("KeyRef"), self.namespace, reference["name"])
        if reference["key"] not in data:
            raise Absent(f"the key {reference['key']}")
        return data[reference["key"]].decode()

    def _field(self, path: str) -> str:
        if subscript := re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path):
            return self.resource["metadata"].get(subscript[1], {}).get(subscript[2], "")
        part, name = path.split(".")
        return {**self.resource, "status": self._addresses()}[part][name]

    def _addresses(self) -> Object:
        return {"podIP": self.sandbox.network.address, "hostIP": self.node_address}

    def _report(self, phase: str) -> None:
        ready = [{"type": kind, "status": str(self.is_ready), "lastTransitionTime": _now()}
                 for kind in ("Ready", "ContainersReady")]
        status = {"phase": phase, "conditions": ready, **self._addresses()}
        if phase != "Pending" and self.runs and self.runs[-1].spec is self.resource["spec"]["containers"][0]:
            spec, code = self.runs[-1].spec, self.runs[-1].exit_code()
            status["containerStatuses"] = [{
                "name": spec["name"], "image": spec["image"], "imageID": "", "ready": self.is_ready,
                "restartCount": sum(run.spec is spec for run in self.runs) - 1,
                "state": {"running": {}} if code is None else {"terminated": {"exitCode": code}}}]
        self._tell("PATCH", "/status", {"metadata": {"uid": self.resource["metadata"]["uid"]}, "status": status})

    def _tell(self, method: str, below: str, body: Object) -> None:
        try:
            self.api.call(method, path_of(self.resource, "pods") + below, body)
        except Refused as refusal:
            # The pod may be gone, or another may have its name.
            if refusal.status not in (404, 409) and "metadata.uid" not in str(refusal):
                raise


class Probe:
    """One probe of a container, at its own period. A probe that the spec lacks has passed."""

    def __init__(self, container: Container, kind: str) -> None:
        self.container, self.spec = container, container.spec.get(f"{kind}Probe", {})
        self.due = time.monotonic() + self.spec.get("initialDelaySeconds", 0)
        self.passes: bool | None = None if self.spec else True
        self.successes = self.failures = 0

    def ask(self) -> bool | None:
        """Probes if that is due. Returns the verdict, which is None until a threshold has been reached."""
        if self.spec and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            self.successes, self.failures = (self.successes + 1, 0) if self._answers() else (0, self.failures + 1)
            if self.successes >= self.spec["successThreshold"] or self.failures >= self.spec["failureThreshold"]:
                self.passes = self.successes > 0
        return self.passes

    def _answers(self) -> bool:
        if "exec" in self.spec:
            return self.container.execute(*self.spec["exec"]["command"])[0] == 0
        target = self.spec.get("httpGet") or self.spec["tcpSocket"]
        if target.get("scheme") == "HTTPS":
            raise NotImplementedError("the stand-in has no probes over HTTPS")
        ports = {port.get("name"): port["containerPort"] for port in self.container.spec.get("ports", [])}
        host, port = self.container.sandbox.network.address, int(ports.get(target["port"], target["port"]))
        try:
            if "tcpSocket" in self.spec:
                socket.create_connection((host, port), self.spec["timeoutSeconds"]).close()
                return True
            with contextlib.closing(http.client.HTTPConnection(host, port, self.spec["timeoutSeconds"])) as page:
                page.request("GET", target["path"])
                return 200 <= page.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False


def _quantity(text: str) -> int:
    unit = text.lstrip("0123456789")
    return int(text.removesuffix(unit)) * UNITS[unit]


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
