"""The addresses of the cluster: a bridge for the pods, and ranges of this namespace for nodes and Services.

Invariants: no pod gets the address of an earlier one; no route leads out of the suite's namespaces.
"""

import ipaddress
import itertools
from pathlib import Path

from harness.stores import must

PODS = ipaddress.ip_network("10.88.0.0/16")
GATEWAY = PODS[1]
NODES = ipaddress.ip_network("10.90.0.0/24")
# The zone and the address of each node, by its name.
ZONES = {f"node-{number}": f"zone-{'abc'[number % 3]}" for number in range(6)}
ADDRESSES = dict(zip(ZONES, map(str, NODES.hosts())))
LOAD_BALANCERS = ipaddress.ip_network("10.91.0.0/24")
SERVICE_RANGE = ipaddress.ip_network("10.96.0.0/16")
NAME_SERVER = "10.92.0.10"
DOMAIN = "cluster.local"
NUMBERS = itertools.count(2)


def make(folder: Path) -> None:
    """Makes the bridge and the ranges. The suite's own clients then resolve names as a pod in `default` does."""
    (folder / "resolv.conf").write_text(resolv_conf("default"))
    # With a /run of its own, `ip netns` leaves nothing behind. /etc/resolv.conf may be a link to a file in it.
    must("sh", "-ec", f"""
        mount -t tmpfs tmpfs /run
        file=$(readlink -m /etc/resolv.conf)
        case $file in /run/*) mkdir -p "${{file%/*}}" && touch "$file" ;; esac
        mount --bind "$0" "$file"
        ip link set lo up
        ip link add pods address 02:00:00:00:00:01 type bridge
        ip address add {GATEWAY}/{PODS.prefixlen} dev pods
        ip link set pods up
        for range in {NODES} {LOAD_BALANCERS} {SERVICE_RANGE} {NAME_SERVER}; do
            ip route add local $range dev lo
        done""", folder / "resolv.conf")


def resolv_conf(namespace: str) -> str:
    """What the kubelet gives to a pod."""
    return f"search {namespace}.svc.{DOMAIN} svc.{DOMAIN} {DOMAIN}\nnameserver {NAME_SERVER}\noptions ndots:5\n"


class PodNetwork:
    """A network namespace on the bridge."""

    def __init__(self) -> None:
        number = next(NUMBERS)
        self.name, self.address = f"pod{number}", str(PODS[number])
        self.path = f"/run/netns/{self.name}"
        must("sh", "-ec", f"""
            ip netns add $0
            ip link add $0 master pods up type veth peer name eth0 netns $0
            ip -n $0 address add {self.address}/{PODS.prefixlen} dev eth0
            ip -n $0 link set eth0 up
            ip -n $0 link set lo up
            ip -n $0 route add default via {GATEWAY}""", self.name)

    def remove(self) -> None:
        """Nothing answers at its address any more, not even with a refusal."""
        must("sh", "-ec", "ip link delete $0 && ip netns delete $0", self.name)
