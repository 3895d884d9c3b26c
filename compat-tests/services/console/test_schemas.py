"""Schemas: subjects, versions, references and differences, and a cluster that has none."""

import json
from pathlib import Path
from typing import Any

import pytest
from harness.web import Site, segment
from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import create, producer, write


def _register(subject: str, name: str, fields: list[dict[str, Any]], references: list[dict[str, Any]]) -> None:
    schema = json.dumps({"type": "record", "name": name, "fields": fields})
    site().registry().post(f"/subjects/{segment(subject)}/versions", {"schema": schema, "references": references}).ok()


def test_schema_versions() -> None:
    """A subject leads to its text, its references, and the difference between any two of its versions."""
    address = f"address/../{MARKUP}"
    _register(address, "Address", [{"name": "city", "type": "string", "doc": MARKUP}], [])
    fields: list[dict[str, Any]] = [{"name": it, "type": "string"} for it in ("id", "name", "email")]
    fields.append({"name": "home", "type": "Address"})
    for added in ([], [{"name": "limit", "type": "long", "default": 9223372036854775807}],
                  [{"name": "note", "type": "string", "default": MARKUP}]):
        fields += added
        _register("customers-value", "Customer", fields, [{"name": "Address", "subject": address, "version": 1}])
    with Tab("reader") as tab:
        tab.go("schemas")
        expect(tab.row("customers-value")).to_contain_text("AvroBACKWARDversion 3")
        tab.audit("schemas")
        tab.press("customers-value")
        tab.shows("3 versions", "compatibility BACKWARD", '"default": 9223372036854775807')
        tab.audit("schema")
        tab.press("Changes")
        tab.shows("Changes from version 2 to 3", "5 lines added, 0 removed")
        tab.fill({"From": "1"})
        tab.press("Compare")
        tab.shows("10 lines added, 0 removed")
        expect(tab.page.get_by_role("insertion").filter(has_text="9223372036854775807")).to_have_count(1)
        tab.audit("schema-difference")
        tab.go("schemas/subject?name=customers-value&version=1")
        tab.press(f"{address}, version 1")
        tab.shows('"name": "city"')
    with Tab("nobody") as tab:
        tab.go("schemas")
        tab.shows("No subjects to show")
        with tab.refused(403):
            tab.go("schemas/subject?name=customers-value")
        tab.shows("requires Describe on topic 'customers'")


@pytest.mark.full
def test_no_schemas(work: Path) -> None:
    """Without the registry's port, looking creates no topic, and bytes that begin as an id does are no error."""
    with Site(work, settings={"ottla.registry.listener": ""}) as nodes, Tab(None, nodes.url("console") + "/") as tab:
        create(1, "raw", on=nodes)
        write("raw", [{"value": b"\0\0\0\0\1\2\3"}], producer(on=nodes))
        for path, text in (("topics/raw/records", "hex 00 00 00 00 01"), ("topics/raw/records/0/0", "Binary"),
                           ("topics/raw/records/new", "Tombstone"), ("schemas", "ottla.registry.listener=")):
            tab.go(path)
            tab.shows(text)
            expect(tab.page.get_by_role("main")).not_to_contain_text("Not decoded")
        assert "_schemas" not in nodes.admin().list_topics(timeout=30).topics
        # The REST proxy registers a schema without that port.
        body = {"value_schema": '"string"', "records": [{"value": "by the proxy"}]}
        nodes.rest().post("/topics/raw", body, kind="application/vnd.kafka.avro.v2+json").ok()
        tab.go("schemas")
        tab.shows("raw-value")
        tab.go("topics/raw/records")
        tab.shows('"by the proxy"')
