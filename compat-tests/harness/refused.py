"""Clients that a broker refuses, and what `ottla refusals` says of them. Needs confluent-kafka."""

import json
import shlex
import time
from typing import Any

from confluent_kafka import KafkaException, Producer

from harness.waiting import LIMIT_S, until
from harness.web import Site, bearer


def settings_of(site: Site, user: str, client_id: str) -> dict[str, Any]:
    """librdkafka's settings for a user of any name, who logs in with a token and has no ACL."""
    def token(_: str) -> tuple[str, float]:
        return bearer(user).removeprefix("Bearer "), time.time() + 600

    kept = {name: value for name, value in site.kafka().items() if not name.startswith("sasl.")}
    return {**kept, "sasl.mechanism": "OAUTHBEARER", "oauth_cb": token, "client.id": client_id, "log_level": 0}


def produce(settings: dict[str, Any], topic: str, value: bytes = b"x") -> str:
    """Sends one record with a new producer. Returns the name of its error, or "" if it was written."""
    outcomes: list[str] = []
    producer = Producer({**settings, "log_level": 0, "linger.ms": 0})
    try:
        producer.produce(topic, value, on_delivery=lambda error, _: outcomes.append(error.name() if error else ""))
    except KafkaException as refused:  # the topic's metadata has come before the record was queued
        return str(refused.args[0].name())
    producer.flush(LIMIT_S)
    return outcomes[0]


def refusal(site: Site, *filters: str, **fields: object) -> dict[str, Any]:
    """Waits for the latest refusal that has these fields."""
    def look() -> dict[str, Any] | None:
        rows = json.loads(site.ottla("refusals", "--json", *filters))["refusals"]
        return next((row for row in rows if fields.items() <= row.items()), None)

    return until(f"a refusal with {fields}", look)


def paste(site: Site, line: str) -> None:
    """Runs a printed command as the administrator, who confirms what it asks."""
    program, *words = shlex.split(line)
    assert program == "ottla", line
    site.ottla(*words, *(["--yes"] if words[:2] == ["acls", "remove"] else []))
