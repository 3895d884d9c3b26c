"""A directory with every kind of file, and the commands that apply and export it."""

import json
from pathlib import Path
from typing import Any

from harness import cli
from harness.web import Site

COMMAND_LIMIT_S = 600
MONEY = {"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name": "cents", "type": "long"}]}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "shop.Money"}]}
FILES = {
    # The delay topic sorts before its target, and the subject before its reference.
    "later.properties": "partitions=3\nottla.delay.target=orders\n",
    "orders.properties": "partitions=3\nretention.ms=7d\nmin.cleanable.dirty.ratio=.50\n",
    "orders.jsonl": '{"key": "o-1", "value": {"total": {"cents": 250}}}\n',
    "orders-value.avsc": json.dumps(ORDER),
    "shop%2Fmoney.avsc": json.dumps(MONEY),
    "subjects.json": json.dumps([{"subject": "orders-value", "compatibility": "full",
                                  "references": [{"name": "shop.Money", "subject": "shop/money"}]}]),
    "stock-value.proto": 'syntax = "proto3"; import "common/unit.proto"; message Stock { Unit unit = 1; }',
    "common/unit.proto": 'syntax = "proto3"; message Unit { string name = 1; }',
    "notes-value.schema.json": '{"type": "object"}',
    "dlq.orders.properties": "errors.deadletterqueue.group.enable=TRUE\ncleanup.policy=delete\n",
    "groups/shop%2Fworkers.properties": "share.auto.offset.reset=earliest\n"
                                        "errors.deadletterqueue.topic.name=dlq.orders",
    "acls.json": json.dumps([
        {"principal": "Role:billing", "operation": ["read", "describe"], "resource_type": "topic", "name": "orders"},
        {"principal": "Members:billing", "operation": "all", "resource_type": "user", "name": "User:nobody"}]),
    "quotas.json": '[{"entity": {"user": "billing", "client-id": null}, "key": "producer_byte_rate", "value": "2MB"}]',
    "policies.json": '[{"name": "small", "topics": [".*"], "partitions": {"max": 50}}]',
}


def write(directory: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def read(directory: Path) -> dict[str, str]:
    return {str(file.relative_to(directory)): file.read_text() for file in directory.rglob("*") if file.is_file()}


def ottla(*words: str | Path, code: int = 0) -> cli.Result:
    return cli.run(*words, code=code, timeout=COMMAND_LIMIT_S)


def run(site: Site, *words: str | Path, code: int = 0, user: str = "admin") -> str:
    """Returns both outputs of a command."""
    done = ottla(*words, "--command-config", site.client_properties(user), code=code)
    return done.stdout + done.stderr


def plan(site: Site, directory: Path, *flags: str, code: int = 3, user: str = "admin") -> Any:
    login = ("--command-config", site.client_properties(user))
    return json.loads(ottla("apply", directory, "--dry-run", "--json", *flags, *login, code=code).stdout)


def state(site: Site, *flags: str) -> dict[str, str]:
    """The files of a new export."""
    directory = site.work / f"export-{len(list(site.work.glob('export-*')))}"
    run(site, "export-config", directory, *flags)
    return read(directory)
