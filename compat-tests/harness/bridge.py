"""The network of the suites that run containers without an engine. Use it only in new network and mount namespaces."""

from harness.stores import must

SUBNET = "10.89.0"


def make_network() -> None:
    """Creates the bridge `containers`, and an empty /run.

    `ip netns` then leaves nothing behind, and no library finds the socket of a real engine.
    """
    must("sh", "-ec", f"""
        mount -t tmpfs tmpfs /run
        ip link set lo up
        ip link add containers type bridge
        ip address add {SUBNET}.1/24 dev containers
        ip link set containers up""")
