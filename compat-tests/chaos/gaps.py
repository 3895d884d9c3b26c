"""Scenario 17, in the order that makes librdkafka write duplicates: a broker becomes the leader between two batches."""

import asks
from bed import Bed
from harness.raw_client import RawClient
from harness.report import Report
from harness.teller import Teller
from movements import elect

TOPIC = "gaps"
NONE, NOT_LEADER, OUT_OF_ORDER = 0, 6, 45


def send(connection: RawClient, batch: bytes) -> int:
    """Produces one batch, and returns the error code."""
    topics = [{"name": TOPIC, "partition_data": [{"index": 0, "records": batch}]}]
    response = connection.call("Produce", 7, transactional_id=None, acks=-1, timeout_ms=30_000, topic_data=topics)
    return int(response["responses"][0]["partition_responses"][0]["error_code"])


def lead(bed: Bed, number: int) -> None:
    """Makes a node the leader, and waits until it serves the partition."""
    node = bed.cluster.node(number)
    order = [number, *(other.number for other in bed.others(node))]
    bed.until("the order of replicas changes", lambda: asks.reassign(bed.quorum()[0], TOPIC, {0: order}) is None)
    probe = RawClient(node.bootstrap)

    def is_elected() -> bool:
        elect(bed, asks.PREFERRED, TOPIC, [0])
        return probe.end_offset(TOPIC) >= 0
    bed.until(f"node {number} leads", is_elected)


def elected_between_batches(bed: Bed, _report: Report) -> None:
    """17: fails if a batch is out of sequence, or is stored, because its predecessor was sent to a follower."""
    bed.create(TOPIC, 1)
    bed.begin()
    one, two = (RawClient(bed.cluster.node(number).bootstrap) for number in (1, 2))
    known, new = Teller("known", False), Teller("new", False)
    known.id, known.epoch, new.id, new.epoch = 1 << 40, 0, 1 << 41, 0
    of_known, of_new = ([it.batch(TOPIC, 0, ["a", "b"], attributes=0) for _ in range(5)] for it in (known, new))
    lead(bed, 1)
    assert send(one, of_known[0]) == NONE
    assert [send(two, of_known[1]), send(two, of_new[0])] == [NOT_LEADER] * 2
    lead(bed, 2)
    codes = [send(two, batch) for batch in [*of_known[2:4], *of_new[1:3]]]
    assert codes == [NOT_LEADER] * 4, codes
    assert send(two, of_known[2]) == OUT_OF_ORDER, "a gap that the producer does not fill is reported"
    codes = [send(two, batch) for batch in [*of_known[1:4], *of_new[:4]]]
    assert codes == [NONE] * 7, codes

    # A gap that was filled through another broker has no effect.
    assert send(one, of_known[3]) == NOT_LEADER
    lead(bed, 1)
    assert send(one, of_known[4]) == NONE
    bed.until("nine batches are stored", lambda: one.end_offset(TOPIC) == 18)


SCENARIOS: list[tuple[str, object, dict[str, object]]] = [("elected-between-batches", elected_between_batches, {})]
