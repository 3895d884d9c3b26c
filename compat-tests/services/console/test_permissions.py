"""Every route against the table in rights.txt; and what no response may hold."""

import re
from dataclasses import dataclass
from html import unescape
from pathlib import Path
from urllib.parse import quote, urlencode, urljoin

from harness.connect_mock import MockWorker
from harness.waiting import until
from harness.web import Answer, Site
from topic_data import create, producer, write

HERE = Path(__file__).resolve().parent
FORM = "application/x-www-form-urlencoded"
USERS = ("nobody", "reader", "admin")
# All passwords of the nodes and of the table end so. A private key would begin so.
SECRET = re.compile(rb"\w-secret|BEGIN [A-Z ]*KEY")
# All that the case creates is called so.
NAME = re.compile(r"kept-[a-z]+")


@dataclass
class Row:
    """One request, with the status for each of `USERS`."""

    statuses: list[int]
    method: str
    path: str
    fields: str = ""


def table() -> list[Row]:
    """The rows of rights.txt."""
    lines = [line.split() for line in (HERE / "rights.txt").read_text().splitlines() if not line.startswith("#")]
    return [Row([int(status) for status in words[:3]], *words[3:]) for words in lines]


def test_routes_have_rows() -> None:
    """A route without a row fails."""
    sources = "".join(file.read_text() for file in (HERE.parents[2] / "src/console/pages").rglob("*.rs"))
    routes, rows = set(re.findall(r'(GET|POST) "(/[^"]*)" =>', sources)), table()
    assert len(routes) > 50, routes
    for method, route in sorted(routes):
        pattern = re.sub(r"\{\w+\}", "[^/]+", route) + r"(\?.*)?"
        assert any(row.method == method and re.fullmatch(pattern, row.path) for row in rows), f"{method} {route}"


def _submission(row: Row, page: str, page_path: str) -> tuple[str, bytes]:
    """The address and the body of a POST."""
    forms = re.findall(r'<form[^>]* method="post"[^>]* action="([^"]*)"(.*?)</form>', page, re.DOTALL)
    for action, inside in forms if "?" not in row.path else []:
        if (path := urljoin(page_path, unescape(action))).partition("?")[0] == row.path:
            hidden = re.findall(r'<input type="hidden" name="([^"]*)" value="([^"]*)"', inside)
            return path, f"{urlencode([(name, unescape(value)) for name, value in hidden])}&{row.fields}".encode()
    assert "?" in row.path, f"{page_path} has no form for {row.path}"
    return row.path, row.fields.encode()


def _faults(answer: Answer, user: str | None, status: int) -> list[str]:
    """What is wrong with the answer to a user."""
    shown = f"{answer.headers}{answer.body.decode(errors='replace')}"
    unasked = set(NAME.findall(shown)) - set(NAME.findall(answer.request)) if user in (None, "nobody") else set()
    alerts = re.findall('role="alert".*?<strong>(.*?)</strong>', shown)
    faults = {
        f"status {answer.status}, not {status}: {alerts}": answer.status != status,
        "a secret": bool(SECRET.search(shown.encode())),
        f"the names {unasked}": bool(unasked),
        "no policy": "default-src 'none'" not in answer.headers.get("Content-Security-Policy", ""),
    }
    return [f"{answer.request} as {user}: {fault}" for fault, holds in faults.items() if holds]


def test_rights(work: Path) -> None:
    """Each route without a login, and as three users. None shows a secret, or a name to a user without rights."""
    with MockWorker() as worker, Site(work, 3, {"ottla.connect.urls": worker.url}, secured=True) as site:
        worker.add("kept-sink", {"topics": "kept-topic", "db.password": "db-secret"}, "a.SinkException: db-secret")
        create(1, "kept-topic", "kept-dlq", on=site)
        client = producer({"client.id": "kept-client"}, site)
        write("kept-topic", [{"value": "kept-value"}] * 2, client)
        site.ottla("consume", "kept-topic", "--group", "kept-group", "--from-beginning", "--max-messages", "1")
        opener = producer({"transactional.id": "kept-id", "transaction.timeout.ms": 600_000}, site)
        opener.init_transactions()
        opener.begin_transaction()
        write("kept-topic", [{"value": "kept-value"}], opener)
        producer_id = re.findall(r'"producer_id": ?(\d+)', site.ottla("transactions", "--json"))[0]
        headers = [("__connect.errors.topic", "kept-topic"), ("__connect.errors.partition", "0"),
                   ("__connect.errors.offset", "0")]
        write("kept-dlq", [{"value": "kept-value", "headers": headers}], client)
        site.registry().post("/subjects/kept-topic-value/versions", {"schema": '"string"'}).ok()
        consoles = {user: site.web("console", 2, user) for user in (None, *USERS)}
        found = until("the client", lambda: re.search(r"id=kept-client[^\"]*software=([^\"&]*)",
                                                      consoles["admin"].get("/clients").body.decode()))
        faults, page, page_path = [], "", ""
        for row in table():
            row.path = row.path.replace("PRODUCER", producer_id).replace("SOFTWARE", quote(found[1], safe="%"))
            path, body = _submission(row, page, page_path) if row.method == "POST" else (row.path, None)
            foreign = consoles["admin"].call(row.method, path, body, kind=FORM, headers={"Origin": "http://a.test"})
            faults += _faults(foreign, None, 403)
            for user, status in zip((None, *USERS), (401, *row.statuses)):
                answer = consoles[user].call(row.method, path, body, kind=FORM)
                faults += _faults(answer, user, status)
            page, page_path = answer.body.decode(errors="replace"), path
        assert not faults, "\n".join(faults)
