"""Stands in for the cluster's DNS, for kube-proxy and for load balancers. It follows the real EndpointSlices.

Connections to a Service pass through this process, so a pod does not see the client's address.
"""

import contextlib
import ipaddress
import random
import socket
import struct
import threading
from collections.abc import Callable
from typing import Any

from control_plane import ControlPlane, Object, Refused, path_of
from network import ADDRESSES, DOMAIN, LOAD_BALANCERS, NAME_SERVER

Address = tuple[str, int]
TYPE_A, NO_SUCH_NAME = 1, 3
AUTHORITATIVE_ANSWER = 0x8580


class Services:
    """The names and addresses of all Services. `outside_names` stands for the DNS records that a user makes."""

    def __init__(self, api: ControlPlane) -> None:
        self.api = api
        self.outside_names: dict[str, str] = {}
        self.free_addresses = LOAD_BALANCERS.hosts()
        # For each address that is listened on: the namespace and the name of its Service, and the name of the port.
        self.routes: dict[Address, tuple[str, str, str]] = {}
        self.slices = api.watch("/apis/discovery.k8s.io/v1/endpointslices")
        self.services = api.watch("/api/v1/services", self._publish)
        names = socket.socket(type=socket.SOCK_DGRAM)
        names.bind((NAME_SERVER, 53))
        _in_thread(self._serve_names, names)

    def _endpoints(self, namespace: str, service: str) -> list[tuple[Object, list[Object]]]:
        """The ready endpoints of a Service, each with its ports."""
        return [(endpoint, piece["ports"] or []) for (place, _), piece in list(self.slices.items())
                if (place, piece["metadata"]["labels"]["kubernetes.io/service-name"]) == (namespace, service)
                for endpoint in piece["endpoints"] or [] if endpoint["conditions"]["ready"]]

    def _resolve(self, name: str) -> list[str]:
        if name in self.outside_names:
            return [self.outside_names[name]]
        labels = name.removesuffix(f".svc.{DOMAIN}").split(".")
        if not name.endswith(f".svc.{DOMAIN}") or len(labels) not in (2, 3):
            return []
        *host, service, namespace = labels
        found = self.services.get((namespace, service))
        if found and found["spec"]["clusterIP"] != "None":
            return [] if host else [found["spec"]["clusterIP"]]
        return [endpoint["addresses"][0] for endpoint, _ in self._endpoints(namespace, service)
                if not host or [endpoint.get("hostname")] == host]

    def _serve_names(self, names: socket.socket) -> None:
        while True:
            query, client = names.recvfrom(512)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1:at + 1 + length].decode().lower())
                at += 1 + length
            addresses = self._resolve(".".join(labels))
            wanted = addresses if struct.unpack_from(">H", query, at + 1) == (TYPE_A,) else []
            flags = AUTHORITATIVE_ANSWER | (0 if addresses else NO_SUCH_NAME)
            # Each record points to the name in the question, and holds for five seconds.
            records = [struct.pack(">HHHIH", 0xC00C, TYPE_A, 1, 5, 4) + ipaddress.ip_address(address).packed
                       for address in wanted]
            head = query[:2] + struct.pack(">5H", flags, 1, len(records), 0, 0)
            names.sendto(head + query[12:at + 5] + b"".join(records), client)

    def _publish(self, service: Object) -> None:
        spec, metadata = service["spec"], service["metadata"]
        if spec["clusterIP"] == "None" or "deletionTimestamp" in metadata:
            return
        balancers = [ingress["ip"] for ingress in service["status"]["loadBalancer"].get("ingress", [])]
        if spec["type"] == "LoadBalancer" and not balancers:
            status = {"loadBalancer": {"ingress": [{"ip": str(next(self.free_addresses))}]}}
            with contextlib.suppress(Refused):  # it has been deleted
                self.api.call("PATCH", f"{path_of(service, 'services')}/status", {"status": status})
        for port in spec["ports"]:
            addresses = [(host, port["port"]) for host in (spec["clusterIP"], *balancers)]
            addresses += [(host, port["nodePort"]) for host in ADDRESSES.values() if "nodePort" in port]
            for address in addresses:
                is_new = address not in self.routes
                self.routes[address] = metadata["namespace"], metadata["name"], port.get("name", "")
                if is_new:
                    _in_thread(self._accept, socket.create_server(address), address)

    def _accept(self, listener: socket.socket, address: Address) -> None:
        while True:
            _in_thread(self._forward, listener.accept()[0], *self.routes[address])

    def _forward(self, client: socket.socket, namespace: str, service: str, port_name: str) -> None:
        targets = [(endpoint["addresses"][0], port["port"]) for endpoint, ports in self._endpoints(namespace, service)
                   for port in ports if port["name"] == port_name]
        with client, contextlib.suppress(OSError):
            if targets:
                with socket.create_connection(random.choice(targets)) as pod:
                    answers = _in_thread(_copy, pod, client)
                    _copy(client, pod)
                    answers.join()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


def _in_thread(function: Callable[..., None], *arguments: Any) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
