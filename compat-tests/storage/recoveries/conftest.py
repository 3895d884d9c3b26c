"""The nodes of a test, which are killed at its end."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

pytest.register_assert_rewrite("recovery_nodes", "state_probes")

from recovery_nodes import SingleNode  # noqa: E402


@pytest.fixture
def new_node(work: Path) -> Iterator[Callable[..., SingleNode]]:
    nodes: list[SingleNode] = []

    def make(**options: Any) -> SingleNode:
        nodes.append(SingleNode(work / str(len(nodes)), **options))
        return nodes[-1]

    yield make
    for node in nodes:
        node.kill()
    assert not any(node.panics for node in nodes)
