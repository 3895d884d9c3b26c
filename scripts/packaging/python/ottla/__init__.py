"""A temporary broker for Apache Kafka clients, with fault injection.

    with ottla.start("orders:3") as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        broker.faults.error("Produce", "NOT_LEADER_OR_FOLLOWER", count=2)

In pytest, use the `ottla_broker` or `ottla_shared_broker` fixture.
"""

from ._broker import Broker, Node, start
from ._error import OttlaError
from ._faults import Fault, Faults, NodeState, State

__all__ = ["Broker", "Fault", "Faults", "Node", "NodeState", "OttlaError", "State", "start"]
