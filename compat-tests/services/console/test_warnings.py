"""The warnings of the console's forms about delay topics and schemas, and the mark of a delay topic."""

import json

from playwright.sync_api import expect
from stage import Tab, site
from topic_data import create, leave, reload_until


def _partitions(topic: str) -> int:
    listed = {it["topic"]: it["partitions"] for it in json.loads(site().ottla("topics", "--json"))}
    return int(listed.get(topic, 0))


def test_warnings_about_a_delay_topic() -> None:
    create(1, "warned-mail")
    with Tab() as tab:
        tab.go("new-topic")
        tab.fill({"Name": "warned-later", "Partitions": "1", "Additional settings": "ottla.delay.target=warned-mial"})
        leave(tab, "Create topic")
        tab.shows("has not been created yet", "Topic warned-mial, the target of delay topic warned-later, does not")
        tab.audit("topic-warning")
        assert _partitions("warned-later") == 0
        tab.fill({"Additional settings": "ottla.delay.target=warned-mali"})
        leave(tab, "Create anyway")
        tab.shows("has not been created yet", "Topic warned-mali")
        leave(tab, "Create anyway")
        tab.shows("Created topic warned-later")

        for target, shown in (("warned-other", "does not exist"), ("warned-mail", "Updated ottla.delay.target")):
            tab.go("topics/warned-later/settings/ottla.delay.target")
            tab.fill({"Value": target})
            leave(tab, "Save")
            tab.shows(shown)
        reload_until(tab, "topics?q=warned-", "Delay topic")
        expect(tab.row("warned-later")).to_contain_text("Delay topic")
        expect(tab.row("warned-mail")).not_to_contain_text("Delay topic")

        tab.go("topics/warned-mail/add-partitions")
        leave(tab, "Add partitions")
        tab.shows("No partitions have been added yet", "ottla topics alter warned-later --partitions 2")
        assert _partitions("warned-mail") == 1
        leave(tab, "Add anyway")
        tab.shows("The topic now has 2 partitions")
        tab.go("topics/warned-later/add-partitions")
        leave(tab, "Add partitions")
        tab.shows("The topic now has 2 partitions")
        tab.go("topics/warned-mail/delete")
        tab.shows("Topic warned-mail is the target of delay topic warned-later")
    site().ottla("topics", "delete", "warned-later", "warned-mail", "--yes")


def test_warnings_at_phone_width() -> None:
    with Tab(viewport={"width": 375, "height": 700}) as tab:
        tab.go("new-topic")
        tab.fill({"Name": "warned-" + "x" * 100, "Additional settings": "retention.ms=30"})
        leave(tab, "Create topic")
        tab.shows("will keep records for only 30 ms", "use 30d")
        expect(tab.page.get_by_text("has not been created yet")).to_be_in_viewport()
        assert tab.page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def test_warnings_about_an_ignored_decimal() -> None:
    amount = {"type": "bytes", "logicalType": "decimal", "precision": "9", "scale": "2"}
    schema = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "amount", "type": amount}]})
    with Tab() as tab:
        tab.go("schemas/edit")
        tab.fill({"Subject": "warned-value", "Schema": schema})
        leave(tab, "Validate")
        tab.shows("The schema is valid", "field Order.amount is ignored", '"precision": 9, "scale": 2')
        leave(tab, "Register")
        tab.shows("Registered version 1", "field Order.amount is ignored")
        tab.audit("schema-warning")
        leave(tab, "New version")
        tab.fill({"Schema": schema.replace('"9"', "9").replace('"2"', "2")})
        leave(tab, "Register")
        tab.shows("Registered version 2")
        expect(tab.page.get_by_role("main")).not_to_contain_text("is ignored")
    site().ottla("schemas", "delete", "warned-value", "--permanent", "--yes")
