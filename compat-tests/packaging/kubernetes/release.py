"""A release of the chart in a namespace of its own, handled with helm and kubectl as its user would."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Self

import network
from container import DOCKER, Container
from control_plane import ControlPlane, Object, Refused
from harness.report import log
from harness.waiting import LIMIT_S, until
from kubelet import Kubelet
from pod import Pod
from services import Services

CHART = DOCKER / "chart"
NAME = "ottla"
WAIT = ("--wait", f"--timeout={LIMIT_S}s")


@cache
def cluster() -> tuple[ControlPlane, Kubelet, Services]:
    """The one Kubernetes cluster of all cases."""
    work = Path(os.environ["OTTLA_WORK"])
    network.make(work)
    api = ControlPlane(work / "control-plane")
    return api, Kubelet(api, work / "pods"), Services(api)


class Release:
    """Its namespace admits only pods of the level "restricted".

    At the end it is uninstalled. Every node must then have ended with code 0, and none may have been restarted.
    """

    def __init__(self, work: Path) -> None:
        self.api, self.kubelet, self.services = cluster()
        self.namespace = work.name.replace("_", "-")
        self.values: Object = {}
        self.killed: list[Container] = []
        self.ready: set[str] = set()
        self.fewest_ready = 0
        level = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.api.create("/api/v1/namespaces", self.namespace, metadata={"labels": level})
        self.api.watch(f"/api/v1/namespaces/{self.namespace}/pods", self._count_ready)
        accounts = self.api.watch(f"/api/v1/namespaces/{self.namespace}/serviceaccounts")
        until("the namespace has its service account", lambda: accounts)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        if failure:
            self._show_logs()
        self.uninstall()
        for pod in [] if failure else self.nodes():
            runs = [run for run in pod.runs if run not in self.killed]
            assert [run.exit_code() for run in runs] in ([], [0]), f"{runs[0].folder} has ended badly: {runs[0].log()}"
            assert all("panicked" not in run.log() for run in pod.runs), f"a panic in {pod.folder}"

    def host(self, suffix: str = "") -> str:
        """The name of one of its Services."""
        return f"{NAME}{suffix}.{self.namespace}.svc.{network.DOMAIN}"

    @property
    def bootstrap(self) -> str:
        return f"{self.host()}:9092"

    def install(self, **values: object) -> str:
        """Installs it, and waits until its pods are ready. Returns what Helm prints."""
        self.values = values
        return succeeded(self.helm("install", NAME, CHART, *WAIT, values=values))

    def upgrade(self, *, waits: bool = True, **changes: object) -> None:
        """Changes some values."""
        self.values = {**self.values, **changes}
        succeeded(self.helm("upgrade", NAME, CHART, *(WAIT if waits else WAIT[1:]), values=self.values))

    def refused_upgrade(self, **changes: object) -> str:
        """What Helm says of an upgrade that must fail, and must change neither a pod nor a StatefulSet."""
        def state() -> object:
            versions = self.kubectl("get", "statefulsets", "--output=jsonpath={.items[*].metadata.generation}")
            return versions, [(pod.name, pod.deleted.is_set()) for pod in self.nodes()]

        before = state()
        done = self.helm("upgrade", NAME, CHART, *WAIT, values={**self.values, **changes})
        assert done.returncode != 0, f"the upgrade to {changes} was not refused"
        assert state() == before, f"the refused upgrade has changed {before} to {state()}"
        return done.stderr

    def uninstall(self) -> None:
        """Returns when its nodes have ended."""
        succeeded(self.helm("uninstall", NAME, "--ignore-not-found", *WAIT))
        until("all nodes have ended", lambda: all(pod.ended.is_set() for pod in self.nodes()))

    def helm(self, *words: str | Path, values: Object | None = None) -> subprocess.CompletedProcess[str]:
        """Runs helm in its namespace."""
        file = ["--values=-"] if values else []
        return self.api.run("helm", f"--namespace={self.namespace}", *words, *file, given=json.dumps(values))

    def kubectl(self, *words: str | Path, given: str = "") -> str:
        """The output of a command in its namespace, which must succeed."""
        return succeeded(self.api.run("kubectl", f"--namespace={self.namespace}", *words, given=given))

    def await_rollout(self) -> None:
        """Returns when every broker is ready, in a pod of the newest template."""
        self.kubectl("rollout", "status", f"statefulset/{NAME}", WAIT[1])

    def evict(self, name: str) -> bool:
        """Whether the disruption budget lets a pod be evicted, as by `kubectl drain`."""
        try:
            self.api.create(f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction", name,
                            apiVersion="policy/v1", kind="Eviction")
        except Refused as refusal:
            if refusal.status != 429:
                raise
            return False
        return True

    @contextmanager
    def cordoned(self) -> Iterator[None]:
        """No machine takes a new pod meanwhile."""
        self.kubectl("cordon", *network.ZONES)
        try:
            yield
        finally:
            self.kubectl("uncordon", *network.ZONES)

    @contextmanager
    def at_most_down(self, count: int) -> Iterator[None]:
        """Meanwhile the number of ready nodes must not fall by more than `count`."""
        self.fewest_ready = before = len(self.ready)
        yield
        assert self.fewest_ready >= before - count, f"only {self.fewest_ready} of {before} pods were ready"

    def pod(self, suffix: int | str) -> Pod:
        """The newest pod of a broker, by its id; or another pod, by the end of its name."""
        return self.kubelet.newest(self.namespace, f"{NAME}-{suffix}")

    def nodes(self) -> list[Pod]:
        """All pods of brokers and controllers that it has had."""
        return [pod for pod in self.kubelet.pods_in(self.namespace) if _is_node(pod.resource)]

    def ottla(self, *words: str) -> tuple[int, str]:
        """The exit code and the output of a command in the pod of broker 0, as the chart's notes advise it."""
        return self.pod(0).runs[-1].execute("ottla", *words)

    def await_well(self, voters: list[int]) -> None:
        """Returns when `ottla status` finds nothing wrong, and the quorum has these voters."""
        said = ""

        def is_well() -> bool:
            nonlocal said
            code, said = self.ottla("status", "--json")
            members = json.loads(said)["quorum"]["members"] if code == 0 else []
            return sorted(member["node"] for member in members if member["is_voter"]) == voters

        try:
            until(f"the cluster is well, with the voters {voters}", is_well)
        except TimeoutError:
            log(said)
            raise

    def _show_logs(self) -> None:
        for pod in self.kubelet.pods_in(self.namespace):
            if pod.runs and pod.runs[-1].exit_code() != 0:
                for line in pod.runs[-1].log().splitlines()[-4:]:
                    log(f"{pod.name}: {line[:300]}")

    def _count_ready(self, pod: Object) -> None:
        states = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
        is_ready = _is_node(pod) and states.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
        (self.ready.add if is_ready else self.ready.discard)(pod["metadata"]["name"])
        self.fewest_ready = min(self.fewest_ready, len(self.ready))


def succeeded(done: subprocess.CompletedProcess[str]) -> str:
    """The output of a command that must have succeeded."""
    said = [line for line in done.stderr.splitlines() if not line.startswith("level=INFO")]
    assert done.returncode == 0, f"{Path(done.args[0]).name} {done.args[2]}: {' '.join(said)}"
    return done.stdout


def _is_node(pod: Object) -> bool:
    return "apps.kubernetes.io/pod-index" in pod["metadata"].get("labels", {})
