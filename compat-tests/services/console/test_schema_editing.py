"""Creating, evolving and deleting schemas in the console."""

import json
from typing import Any

from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import create

from harness.web import segment

ID = {"name": "id", "type": "string"}


def avro(*fields: dict[str, Any]) -> str:
    return json.dumps({"type": "record", "name": "Order", "fields": fields})


def versions(subject: str) -> Any:
    return site().registry().get(f"/subjects/{segment(subject)}/versions").ok()


def test_schema_life_cycle() -> None:
    subject = f"edited/{MARKUP}"
    with Tab() as tab:
        tab.go("schemas")
        tab.press("New subject")
        tab.fill({"Subject": subject, "Schema": avro({"name": "id", "type": "strin"})})
        tab.press("Validate")
        tab.shows("The registry would reject this schema", "strin")
        tab.fill({"Schema": avro(ID)})
        tab.press("Register")
        tab.shows("Registered version 1 with schema ID")
        expect(tab.page.locator("pre .json-name").first).to_have_text('"type"')
        tab.audit("schema-editable")

        tab.press("New version")
        assert json.loads(tab.page.get_by_label("Schema", exact=True).input_value()) == json.loads(avro(ID))
        required = {"name": "total", "type": "long", "doc": MARKUP}
        tab.fill({"Schema": avro(ID, required)})
        tab.press("Check compatibility")
        tab.shows("The registry would reject this schema", "The field 'total'", "Changes from version 1")
        expect(tab.page.get_by_role("main")).not_to_contain_text("errorType")
        tab.audit("schema-preview")
        with tab.refused(409):
            tab.press("Register")
        tab.fill({"Schema": avro(ID, {**required, "default": 0})})
        tab.press("Check compatibility")
        tab.shows("The schema is compatible at level BACKWARD")
        assert versions(subject) == [1]
        tab.press("Register")
        tab.shows("Registered version 2")

        tab.fill({"Rule for new versions": "NONE"})
        tab.press("Set level")
        tab.shows("compatibility NONE")
        tab.press("New version")
        tab.press("Check compatibility")
        tab.shows("level NONE checks no compatibility", "No differences")
        tab.press("Register")
        tab.shows("Version 2 already has this schema")
        tab.fill({"Rule for new versions": ""})
        tab.press("Set level")
        tab.shows("compatibility BACKWARD")

        tab.press("Delete this version")
        tab.shows("This deletes version 2")
        tab.audit("schema-deletion")
        tab.press("Delete version")
        tab.shows("Deleted version 2")
        assert versions(subject) == [1]
        tab.press("Delete")
        tab.press("Delete subject")
        tab.shows(f"Deleted subject {subject}")
        assert subject not in site().registry().get("/subjects").ok()


def test_schema_edits_do_not_overwrite() -> None:
    """Neither a new subject nor a new version lands on top of a version that the form did not show."""
    def register(*fields: dict[str, Any]) -> None:
        site().registry().post("/subjects/raced-value/versions", {"schema": avro(*fields)}).ok()

    register(ID)
    with Tab() as tab:
        tab.go("schemas/edit")
        tab.fill({"Subject": "raced-value", "Schema": avro()})
        with tab.refused(409):
            tab.press("Register")
        tab.shows("Subject raced-value exists")
        tab.go("schemas/edit?name=raced-value")
        register(ID, {"name": "theirs", "type": "int", "default": 0})
        tab.fill({"Schema": avro()})
        with tab.refused(409):
            tab.press("Register")
        tab.shows("The latest version changed to 2")
        expect(tab.page.get_by_label("Schema", exact=True)).to_have_value(avro())
        assert versions("raced-value") == [1, 2]
    with Tab("reader") as tab:
        tab.go("schemas/subject?name=raced-value")
        tab.shows("2 versions")
        expect(tab.page.get_by_role("link", name="New version").or_(tab.page.get_by_text("Delete"))).to_have_count(0)


def test_schema_with_an_encryption_rule_is_not_produced() -> None:
    create(1, "ruled")
    rules = {"domainRules": [{"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"}]}
    site().registry().post("/subjects/ruled-value/versions", {"schema": avro(ID), "ruleSet": rules}).ok()
    with Tab() as tab:
        tab.go("topics/ruled/records/new")
        with tab.refused(400):
            tab.press("Produce")
        tab.shows('has the rule "hide"')


def test_schema_with_references() -> None:
    money = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message Money { int64 cents = 1; }'}
    site().registry().post("/subjects/money/versions", money).ok()
    with Tab() as tab:
        tab.go("schemas/edit")
        schema = 'syntax = "proto3";\nimport "money.proto";\nmessage Price { Money net = 1; }'
        tab.fill({"Subject": "prices-value", "Type": "PROTOBUF", "Schema": schema, "References": "\nmoney.proto"})
        with tab.refused(400):
            tab.press("Register")
        tab.shows("References, line 1")
        tab.fill({"References": "money.proto=money@1"})
        tab.press("Register")
        tab.shows("Registered version 1", "money, version 1")
        tab.audit("schema-protobuf")
        tab.press("New version")
        expect(tab.page.get_by_label("References", exact=True)).to_have_value("money.proto=money@1\n")
        tab.go("schemas/delete?name=money")
        with tab.refused(422):
            tab.press("Delete subject")
        assert versions("money") == [1]
