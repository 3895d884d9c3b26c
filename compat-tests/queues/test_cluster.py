"""Delay topics under kills, and at large sizes."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from confluent_kafka import Producer
from delayed import WEEK_MS, Reader, await_waiting, now_ms, overview, pair, produce, record
from producers import produce_with_franz_go, produce_with_java

from harness.gauges import peak_memory_bytes
from harness.report import Report
from harness.seed import SEED
from harness.waiting import LIMIT_S, until
from harness.web import Site


def test_kills_and_a_drain(work: Path, is_full: bool) -> None:
    """Three clients write records that are due throughout the kills. Some of the records are written during them.

    Every partition has three replicas, so the drain needs a fourth node.
    """
    count, kills = (100_000, 20) if is_full else (9000, 3)
    chance = random.Random(SEED)
    with Site(work, nodes=4) as site, ThreadPoolExecutor(3) as pool:
        pair(site, partitions=6)
        began = now_ms()
        dues = [(number, began + chance.randrange(5000 + kills * 6000)) for number in range(count)]

        def librdkafka() -> None:
            def paced(number: int, due_ms: int) -> dict[str, object]:
                time.sleep(max(0.0, (began + number / count * kills * 4000 - now_ms()) / 1000))
                return record(number, due_ms, key=str(number))
            assert produce(site, (paced(*it) for it in dues[0::3]), **{"compression.type": "zstd"}) == []

        writers = [pool.submit(librdkafka), pool.submit(produce_with_java, site, dues[1::3]),
                   pool.submit(produce_with_franz_go, site, dues[2::3])]
        for writer in writers[1:]:
            writer.result()
        for _ in range(kills):
            node = chance.choice(site.nodes)
            node.kill()
            time.sleep(chance.uniform(0, 4))
            node.start()
            until("every partition is delivered again", lambda: overview(site).get("waiting") is not None)
        site.ottla("drain", "4", "--wait")
        writers[0].result()
        with closing(Reader(site, 6)) as reader:
            reader.check_once_and_not_early(range(count), 5 * LIMIT_S)
            await_waiting(site, 0)
            reader.check_once_and_not_early(range(count))


def test_many_waiting_records_fit_a_small_node(work: Path, is_full: bool, report: Report) -> None:
    """The leader is killed with one waiting record, and again with very many. A due record shows the failover time."""
    count, chance = 10_000_000 if is_full else 300_000, random.Random(SEED)
    with Site(work, nodes=3, settings={"ottla.memory.bytes": str(256 << 20)}) as site:
        pair(site)
        with closing(Reader(site)) as reader:
            for round_number, more in enumerate((1, count - 1)):
                far = now_ms() + WEEK_MS
                records = (record("x", far + chance.randrange(WEEK_MS)) for _ in range(more))
                assert produce(site, records, "later", **{"linger.ms": 50}) == []
                assert produce(site, [record(f"before {round_number}", 0)]) == []
                reader.values(2 * round_number + 1, 5 * LIMIT_S)
                waiting = await_waiting(site, 1 if more == 1 else count)["waiting"]
                leader = site.node(site.admin().list_topics("later", LIMIT_S).topics["later"].partitions[0].leader)
                peak, killed = peak_memory_bytes(leader), time.monotonic()
                leader.kill()
                assert produce(site, [record(f"after {round_number}", 0)]) == []
                assert reader.values(2 * round_number + 2, 5 * LIMIT_S)[-1] == f"after {round_number}"
                report.figure(f"failover_with_{waiting}", round(time.monotonic() - killed, 1), "s")
                leader.start()
        peak = max(peak, *map(peak_memory_bytes, site.nodes))
        report.figure("peak_memory", peak >> 20, "MiB")
        assert peak < 256 << 20


def test_lateness_and_rate(site: Site, is_full: bool, report: Report) -> None:
    """Reports the lateness at a steady rate, and the rate when all records are due at once. Neither is judged."""
    rate, seconds, burst = (10_000, 20, 1_000_000) if is_full else (1000, 2, 20_000)
    chance, producer = random.Random(SEED), Producer({**site.kafka(), "log_level": 0})
    pair(site)
    began = now_ms()
    for number in range(rate * seconds):
        time.sleep(max(0.0, (began + number * 1000 / rate - now_ms()) / 1000))
        producer.produce("later", **record(f"{number:0100}", now_ms() + chance.randrange(1000, 5000)))
        producer.poll(0)
    assert producer.flush(LIMIT_S) == 0
    await_waiting(site, 0)
    with closing(Reader(site)) as reader:
        reader.check_once_and_not_early(f"{number:0100}" for number in range(rate * seconds))
        # A record is visible when its transaction is committed, which is before the next step begins.
        steps = sorted({arrival.message.timestamp()[1] for arrival in reader.arrivals})
        following = dict(zip(steps, [*steps[1:], steps[-1]], strict=True))
        lateness = sorted(following[it.message.timestamp()[1]] - it.due_ms for it in reader.arrivals)
        report.figure("lateness_p99_until_next_step", lateness[len(lateness) * 99 // 100], "ms")
    due_ms = now_ms() + 2000 + burst // 50
    assert produce(site, (record(f"{number:0100}", due_ms) for number in range(burst))) == []
    until("the burst is delivered", lambda: overview(site)["waiting"] == 0, limit_s=5 * LIMIT_S)
    report.figure("burst_rate", burst * 1000 // (now_ms() - due_ms), "records/s")
