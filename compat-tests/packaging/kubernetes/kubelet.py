"""The stand-in for the kubelets of six nodes in three zones. It runs every pod that the scheduler binds to one."""

import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from container import make_image
from control_plane import ControlPlane, Object
from network import ADDRESSES, ZONES
from pod import Pod
from volumes import Volumes

LOG_PORT = 10250


class Kubelet:
    """`pods` has all that were ever started, in that order."""

    def __init__(self, api: ControlPlane, folder: Path) -> None:
        self.api, self.folder = api, folder
        self.image = make_image(folder / "image")
        self.volumes = Volumes(api, folder / "volumes")
        self.pods: dict[str, Pod] = {}
        for name, zone in ZONES.items():
            room = {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "100Gi", "pods": "110"}
            labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "topology.kubernetes.io/zone": zone}
            api.create("/api/v1/nodes", name, metadata={"labels": labels}, status={
                "capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": ADDRESSES[name]}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": LOG_PORT}}})
        api.watch("/api/v1/pods", self._follow)
        self._serve_logs()

    def pods_in(self, namespace: str) -> list[Pod]:
        """All pods that a namespace has had."""
        return [pod for pod in list(self.pods.values()) if pod.namespace == namespace]

    def newest(self, namespace: str, name: str) -> Pod:
        """The last pod of this name."""
        return [pod for pod in self.pods_in(namespace) if pod.name == name][-1]

    def _follow(self, resource: Object) -> None:
        uid, node = resource["metadata"]["uid"], resource["spec"].get("nodeName")
        if not node:
            return
        if uid not in self.pods:
            pod = Pod(self.api, self.volumes, resource, ADDRESSES[node])
            folder = self.folder / pod.namespace / f"{len(self.pods)}-{pod.name}"
            self.pods[uid] = pod
            threading.Thread(target=pod.run, args=(folder, self.image), daemon=True).start()
        if "deletionTimestamp" in resource["metadata"]:
            self.pods[uid].deleted.set()

    def _serve_logs(self) -> None:
        """Answers the API server for `kubectl logs`, and for Helm, which shows the log of a hook."""
        newest = self.newest

        class Logs(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                _, _, namespace, name, container = self.path.partition("?")[0].split("/")
                runs = [run for run in newest(namespace, name).runs if run.spec["name"] == container]
                self.send_response(200)
                self.end_headers()
                self.wfile.write(runs[-1].log().encode() if runs else b"")

            def log_message(self, *_: object) -> None:
                pass

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.api.certificate, self.api.key)
        server = ThreadingHTTPServer(("0.0.0.0", LOG_PORT), Logs)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
