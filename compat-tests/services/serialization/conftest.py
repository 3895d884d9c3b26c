"""One broker for all tests of a file. Each test has topics of its own."""

from collections.abc import Iterator

import pytest
from shop import Shop

from harness.web import Site


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    settings = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1",
                "transaction.state.log.num.partitions": "1"}
    with Site(tmp_path_factory.mktemp("shop"), settings=settings) as site:
        yield Shop(site)
