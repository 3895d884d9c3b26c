"""`ottla cluster-mirrors` with bad input and without rights, and the password that it hands to the cluster."""

import html
import os
import re
from pathlib import Path
from urllib.parse import urljoin

from mirror import site, stage

from harness.broker import free_ports
from harness.stores import must
from harness.volume import ask
from harness.web import Site, password

BROKER, BROKER_LOGGER = 4, 8
# The words behind `--mirror old`, and what the refusal names. They end with code 2.
WRONG_FLAGS = {
    "": "--create",
    "--start --stop": "--stop",
    "--create": "--mirror-config",
    "--start --mirror-config file": "--create",
    "--pause --force": "--stop",
    "--pause --timeout 1s": "--timeout",
    "--stop --timeout soon": "--timeout",
    "--list --failed": "--describe",
    "--delete --topics orders": "--topics",
    "--start --topics *": "regular expression",
    "--stop --exclude a)|(b": "--exclude",
}
# A line behind sound settings, and what the refusal names.
WRONG_SETTINGS = {
    "bootstrap.servers=": "bootstrap.servers",
    "bootstrap.servers=127.0.0.1": "host:port",
    "topics.exclud=a": "topics.exclud",
    "groups.include=(": "groups",
    "acls.include=a;b;c;d;e;f": "acls",
    "fetch.max.bytes=0": "fetch.max.bytes",
    "fetch.wait.max.ms=long": "fetch.wait.max.ms",
    "mirror.unclean.leader.election.enable=perhaps": "true or false",
    "security.protocol=TLS": "security.protocol",
    "security.protocol=SSL\nssl.truststore.location=missing.p12": "missing.p12",
}


def test_bad_input(work: Path) -> None:
    """Each refusal names what is wrong, and changes nothing."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        for words, named in WRONG_FLAGS.items():
            assert named in (said := mirror.order(*words.split(), code=2)), (words, said)
        unused = {f"bootstrap.servers=127.0.0.1:{free_ports(1)[0]}": "cannot read from the source"}
        for line, named in {**WRONG_SETTINGS, **unused}.items():
            assert named in (said := mirror.define(more=line, code=1)), (line, said)
        assert "absent" in mirror.order("--create", "--mirror-config", work / "absent", code=1)
        assert '"old" does not exist' in mirror.define("--alter", code=1)
        for action in ("--start", "--stop", "--pause", "--resume", "--recover", "--describe"):
            assert '"old" does not exist' in (said := mirror.order(action, code=1)), (action, said)
        assert "invalid mirror name" in mirror.ottla("cluster-mirrors", "--create", "--mirror", "a/b",
                                                     "--mirror-config", mirror.file, code=1)
        assert "No mirrors found" in mirror.ottla("cluster-mirrors", "--list")
        mirror.start()
        assert "do not apply to a mirror: acks" in mirror.define(more="acks=all\nclient.dns.lookup=use_all_dns_ips")
        assert "--alter" in mirror.define(more="client.id=other", code=1)
        assert "orders" in mirror.order("--delete", code=1)
        for action in ("--stop", "--pause", "--describe"):
            assert 'matches "order"' in mirror.order(action, "--topics", "order", code=1)
        assert mirror.states() == {"orders": "MIRRORING"} and target.topics() == {"orders"}
        mirror.stop()
        for action in ("--start", "--pause", "--resume"):
            assert "cannot be undone" in (said := mirror.order(action, code=1)), (action, said)
        target.write("orders")


def test_orders_need_alter(work: Path) -> None:
    """A user who may describe the cluster can look, and no more. One without rights cannot look."""
    with stage(work, target=site(work / "target", secured=True)) as (source, _target, mirror):
        source.create("orders")
        mirror.start()
        assert "orders" in mirror.order("--describe", user="reader")
        assert "Describe permission" in mirror.order("--describe", code=1, user="nobody")
        for words in ("--start", "--stop", "--stop --force", "--pause", "--resume", "--delete",
                      f"--alter --mirror-config {mirror.file}"):
            assert "Alter permission" in (said := mirror.order(*words.split(), code=1, user="reader")), (words, said)
        assert mirror.states() == {"orders": "MIRRORING"}


def test_password_is_never_shown(work: Path) -> None:
    """Not in a refusal, an answer, a page, the log at its most talkative, or the dump of the metadata."""
    ours, secret = site(work / "target"), password("admin")
    node = ours.node()
    node.env["OTTLA_LOG"] = "debug"
    with stage(work, site(work / "source", secured=True), ours) as (source, target, mirror):
        source.create("orders")
        assert secret in mirror.lines
        module = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule"
        mistakes = (f'{module} required username="nobody" password="{secret}";',
                    f'{module} required password="{secret}', f'{module} password="{secret}";', f"password={secret}")
        shown = [mirror.define(more=line, code=1) for line in mistakes]
        mirror.start()
        mirror.define("--alter", "client.id=other")
        source.nodes[0].kill()
        mirror.await_error("orders")
        for words in ("cluster-mirrors --list", "cluster-mirrors --describe --partitions", "status", "refusals",
                      "configs --cluster", "configs --broker 1", "configs --topic orders"):
            shown += [mirror.ottla(*words.split(), *form, code=None) for form in ([], ["--json"])]
        for name in ("", "1", "old", "mirror.source.old"):
            shown += [str(target.configs(name, kind)) for kind in (BROKER, BROKER_LOGGER)]
        shown += [ask(node, path) for path in ("/metrics", "/health/ready")]
        pages = _pages(ours)
        assert "/mirrors" in pages, list(pages)
        node.stop()
        dump = must(os.environ["OTTLA_BIN"], "dump", "--metadata", node.data)
        assert "mirror.source.old" in dump
        texts = [*shown, *pages.values(), dump, node.log.read_text()]
        assert not (leaks := [line[:300] for text in texts for line in text.splitlines() if secret in line]), leaks


def _pages(of: Site) -> dict[str, str]:
    """The console by its links: one page for each path."""
    web, pages, links = of.web("console"), dict[str, str](), ["/"]
    while links:
        link = links.pop()
        if (path := link.split("?")[0]) not in pages:
            pages[path] = web.get(link).body.decode(errors="replace")
            found = re.findall(r'<a [^>]*href="([^"#:]+)["#]', pages[path])
            links += [urljoin(link, html.unescape(one)) for one in found]
    return pages
