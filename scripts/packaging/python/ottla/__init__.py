"""A throw-away broker for Apache Kafka clients, with faults on command.

    with ottla.start("orders:3") as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        broker.faults.error("Produce", "NOT_LEADER_OR_FOLLOWER", count=2)

In pytest, the fixtures `ottla_broker` and `ottla_shared_broker` give such a broker.
"""

from ._broker import Broker, Node, start
from ._error import OttlaError
from ._faults import Fault, Faults, NodeState, State

__all__ = ["Broker", "Fault", "Faults", "Node", "NodeState", "OttlaError", "State", "start"]
