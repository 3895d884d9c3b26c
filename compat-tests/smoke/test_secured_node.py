"""Smoke tests for the services whose own suites need a browser, Prometheus or many client libraries."""

from collections.abc import Iterator

import pytest
from confluent_kafka import KafkaError, Producer

from harness import load
from harness.gauges import metrics
from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site

VALUE = b"first-order"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """One node with TLS, SASL and ACLs, and one record in the topic `orders`."""
    with Site(tmp_path_factory.mktemp("site"), tls=True) as site:
        site.create_topic("orders")
        assert produce(site.kafka()) is None
        yield site


def test_acls_apply_to_a_scram_user(site: Site) -> None:
    reader = {**site.kafka(SCRAM_USER), "sasl.mechanism": "SCRAM-SHA-256"}
    assert list(load.scan(site.bootstrap, "orders", [(0, 1)], reader)) == [(0, 0, VALUE)]
    assert produce(reader) == KafkaError.TOPIC_AUTHORIZATION_FAILED


def test_wrong_password_is_rejected(site: Site) -> None:
    codes: list[int] = []
    producer = Producer({**site.kafka(), "sasl.password": "wrong", "error_cb": lambda it: codes.append(it.code())})

    def has_failed() -> bool:
        producer.poll(0)
        return KafkaError._AUTHENTICATION in codes

    until("authentication fails", has_failed)


def test_console_shows_records_to_authorized_users(site: Site) -> None:
    records = "/topics/orders/records"
    for path, content in (("/", b"Topics"), ("/topics", b"orders"), (records, VALUE)):
        page = site.web("console", user="reader").get(path)
        assert page.status == 200 and content in page.body, page
    assert site.web("console", user="nobody").get(records).status == 403
    assert site.web("console", user=None).get(records).status == 401


def test_metrics_count_records(site: Site) -> None:
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    before = metrics(site.node())[name]
    assert produce(site.kafka()) is None
    until("the record is counted", lambda: metrics(site.node())[name] > before)


def produce(settings: dict[str, str]) -> int | None:
    """Sends one record. Returns the error code, if any."""
    errors: list[KafkaError | None] = []
    producer = Producer(settings)
    producer.produce("orders", VALUE, on_delivery=lambda error, _: errors.append(error))
    producer.flush(LIMIT_S)
    (error,) = errors
    return error.code() if error else None
