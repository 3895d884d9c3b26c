"""Topics with records, for the cases of records, dead letters and schemas."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from harness.waiting import LIMIT_S, until
from harness.web import Site
from stage import Tab, site


def create(partitions: int, *topics: str, settings: dict[str, str] | None = None, on: Site | None = None) -> None:
    """Creates topics of one replica, and waits until every node knows them."""
    nodes = on or site()
    plans = [NewTopic(topic, partitions, 1, config=settings or {}) for topic in topics]
    for made in nodes.admin().create_topics(plans).values():
        made.result(LIMIT_S)
    clients = [nodes.rest(node + 1) for node in range(len(nodes.nodes))]
    until("the topics on every node", lambda: all(it.get(f"/topics/{topics[-1]}").status == 200 for it in clients))


def producer(settings: dict[str, Any] | None = None, on: Site | None = None) -> Producer:
    """A producer of the administrator."""
    return (on or site()).producer({"linger.ms": 1, **(settings or {})})


def write(topic: str, records: Iterable[dict[str, Any]], by: Producer | None = None) -> None:
    """Stores records, which are the arguments of `Producer.produce`."""
    sender = producer() if by is None else by
    failures: list[Any] = []
    for record in records:
        sender.produce(topic, **record, on_delivery=lambda error, _: failures.extend([error] if error else []))
    assert sender.flush(LIMIT_S) == 0 and not failures, failures


def read(topic: str, partition: int = 0) -> list[Any]:
    """All messages of a partition."""
    consumer = Consumer({**site().kafka(), "log_level": 0, "group.id": "none", "enable.auto.commit": False,
                         "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, partition, 0)])
    messages = []
    while not (message := until("a message, or the end", lambda: consumer.consume(1, 0.1))[0]).error():
        messages.append(message)
    consumer.close()
    return messages


def leave(tab: Tab, name: str) -> None:
    """Presses a link or a button, and waits for the page that it leads to."""
    with tab.page.expect_navigation():
        tab.press(name)


def search_for(tab: Tab, fields: dict[str, str]) -> None:
    """Applies these fields of the form above a list of records."""
    tab.fill(fields)
    leave(tab, "Apply")


def download(tab: Tab, name: str) -> bytes:
    """The file that a link leads to."""
    with tab.page.expect_download() as started:
        tab.press(name)
    return Path(started.value.path()).read_bytes()


def download_records(tab: Tab, kind: str) -> list[str]:
    """The lines of an entry in the Download menu."""
    tab.page.locator("summary", has_text="Download").press("Enter")
    return download(tab, kind).decode().splitlines()


def reload_until(tab: Tab, path: str, text: str) -> None:
    """Opens a page until it has a text."""

    def has_text() -> bool:
        tab.go(path)
        return text in tab.page.content()

    until(text, has_text)


def values(tab: Tab) -> list[str]:
    """The column Value of a list of records."""
    return tab.page.locator("#rows td.value").all_text_contents()
