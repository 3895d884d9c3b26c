"""What the console does with addresses and forms that no page of its own has written, and what it logs of forms."""

import re

from harness.waiting import until
from stage import site
from topic_data import create

FORM = "application/x-www-form-urlencoded"


def test_sizes() -> None:
    """An address or a form of very many parts is refused, also before a login."""
    anyone = site().web("console", user=None)
    assert [anyone.get(path).status for path in ("/login?" + "a&" * 1000, "/a" * 1001)] == [414, 414]
    assert anyone.post("/login", b"a&" * 1000, kind=FORM).status == 413
    assert site().web("console", user="nobody").post("/groups/reset", b":" * (5 << 20), kind=FORM).status == 413


def test_logged_forms() -> None:
    """The log names who has changed what, and who has tried."""
    create(1, "input-logged")
    for user, outcome in (("reader", "status 403"), ("admin", "Deleted topic input-logged")):
        site().web("console", user=user).post("/topics/input-logged/delete", b"name=input-logged", kind=FORM)
        line = f'principal="User:{user}" host=.* page="/topics/input-logged/delete" outcome="{outcome}"'
        until("the line of log", lambda: re.search(line, site().node().log.read_text()))


def test_planted_parameters() -> None:
    """A link neither types the name that confirms a deletion, nor presses a button of the form that it leads to."""
    create(1, "input-planted")
    console = site().web("console")
    page = console.get("/topics/input-planted/delete?name=input-planted")
    assert b'name="name" value=""' in page.body, page
    setting = "/topics/input-planted/settings/retention.ms"
    assert b"has not been saved" in console.post(setting + "?preview=false", b"value=3&preview=true", kind=FORM).body
    assert console.post(setting + "?reset=true", b"value=1234567890", kind=FORM).status == 303
    until("the new value", lambda: b"1234567890" in console.get(setting).body)
    answer = console.post("/topics/input-planted/records/new", b"headers=" + b"a:%0A" * 10_001, kind=FORM)
    assert answer.status == 400 and b"more than 10000 lines" in answer.body, answer
