"""The pages of refusals and of clients, with two incidents: a missing ACL, and a record that is too large."""

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from harness.refused import paste, produce, refusal, settings_of
from harness.waiting import LIMIT_S, until
from playwright.sync_api import expect
from stage import MARKUP, Tab, site


def test_incident_missing_acl() -> None:
    """Page and command say which right a producer lacks, and the printed command lets it produce."""
    site().create_topic("payments", 1, 3)
    checkout = settings_of(site(), "checkout", "checkout-service")
    assert produce(checkout, "payments") == "TOPIC_AUTHORIZATION_FAILED"
    reason = "No ACL grants User:checkout Describe permission on topic payments."
    mend = "ottla acls add --principal User:checkout --operation write --topic payments"
    printed = site().ottla("refusals", "--topic", "payments")
    assert printed.startswith(reason) and f"  To allow producing:\n    {mend}\n" in printed, printed
    assert "User:checkout, client ID checkout-service, from 127." in printed, printed
    hostile = AdminClient(settings_of(site(), MARKUP, MARKUP))
    assert hostile.list_topics(MARKUP, LIMIT_S).topics[MARKUP].error
    with Tab() as tab:
        tab.go("refusals")
        tab.shows(f"No ACL grants User:{MARKUP} Describe permission on topic {MARKUP}")
        row = tab.row(reason)
        assert row.locator(".remedy", has_text="To allow producing").locator("code").inner_text() == mend
        tab.audit("refusals")
        paste(site(), mend)
        until("the record", lambda: not produce(checkout, "payments"))
        tab.go("refusals?q=payments+metadata")
        expect(row).to_contain_text("Now allowed")
        expect(row.locator("code")).to_have_count(0)
    with Tab("nobody") as tab:
        tab.go("refusals")
        tab.shows("Showing only your own rejected requests")
        expect(tab.page.get_by_role("main")).not_to_contain_text("checkout")
        tab.audit("refusals-own")


def test_incident_record_too_large() -> None:
    """Page and command name the size, the topic and its limit, and the printed command makes room."""
    site().create_topic("thumbnails", 1, 3, {"max.message.bytes": "1000"})
    uploader, value = {**site().kafka(), "client.id": "uploader"}, bytes(3000)
    assert produce(uploader, "thumbnails", value) == "MSG_SIZE_TOO_LARGE"
    reason = ("A batch of 3,070 bytes with 1 record is too large for topic thumbnails, "
              "where max.message.bytes is 1,000.")
    mend = "ottla configs set --topic thumbnails max.message.bytes=4096"
    printed = site().ottla("refusals", "--client-id", "uploader")
    assert printed.startswith(reason) and f"    {mend}\n" in printed and "MESSAGE_TOO_LARGE, 1 time" in printed, printed
    with Tab("reader") as tab:
        tab.go("refusals?q=uploader")
        expect(tab.row(reason).locator("code")).to_have_text(mend)
    paste(site(), mend)
    until("the record", lambda: not produce(uploader, "thumbnails", value))


def test_refusals_of_controller_and_services() -> None:
    """Each broker keeps what the controller denies its client, once; and what its HTTP services deny."""
    for node in (1, 2, 3):
        made = {"topic_name": "not-theirs", "partitions_count": 1}
        rest = site().rest(node, "maker", "bearer")
        cluster = rest.get("/v3/clusters").ok()["data"][0]["cluster_id"]
        assert rest.post(f"/v3/clusters/{cluster}/topics", made).status >= 400
    row = refusal(site(), principal="User:maker", api="CreateTopics")
    assert (row["count"], row["nodes"], row["resource"]) == (3, [1, 2, 3], "not-theirs"), row
    assert site().registry(3, "maker", "bearer").get("/config").status == 403
    row = refusal(site(), principal="User:maker", resource_type="CLUSTER")
    assert row["remedies"][0]["commands"][0].endswith("--cluster") and row["nodes"] == [3], row


def test_clients() -> None:
    """A client is one row for all nodes, has a page of its own, and leaves with its connections."""
    site().create_topic("shipments", 3, 3)
    site().allow(MARKUP, "READ", "GROUP", f"clients{MARKUP}")
    site().allow(MARKUP, "READ", "TOPIC", "shipments")
    writer = Producer({**site().kafka(), "client.id": "warehouse"})
    for partition in range(3):
        writer.produce("shipments", bytes(1000), partition=partition)
    assert writer.flush(LIMIT_S) == 0
    for node in (1, 2, 3):
        rest = site().rest(node, MARKUP, "bearer")
        until("the ACLs on every node", lambda: "shipments" in rest.get("/topics").ok())
    reader = Consumer({**settings_of(site(), MARKUP, MARKUP), "group.id": f"clients{MARKUP}",
                       "group.protocol": "consumer", "auto.offset.reset": "earliest"})
    reader.subscribe(["shipments"])
    until("a record", lambda: (record := reader.poll(0.1)) is not None and not record.error())
    with Tab() as tab:
        tab.go("clients")
        expect(tab.row("warehouse")).to_contain_text("shipments")
        expect(tab.page.get_by_role("main")).not_to_contain_text("fetcher")
        tab.audit("clients")
        tab.press("warehouse")
        tab.shows("confluent-kafka-python", "CLIENTS, without TLS, SASL PLAIN", "Produce", "3.1 KiB", "to node 3")
        tab.go("clients?q=injected+shipments")
        tab.press(MARKUP)
        tab.shows(f"clients{MARKUP}", "SASL OAUTHBEARER")
        expect(tab.page.get_by_role("region", name="Topics")).to_contain_text("consumer")
        tab.audit("client")
        address = tab.page.url
        tab.go("topics/shipments/activity")
        expect(tab.row("warehouse")).to_contain_text("producer")
        reader.close()
        tab.page.goto(address)
        tab.shows("This client is not connected")
    assert "warehouse" not in site().ottla("clients", user="nobody")
