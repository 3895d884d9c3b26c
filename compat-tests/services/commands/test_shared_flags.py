"""Shared flags that take effect only in a state that test_tree.py does not set up."""

import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from command_tree import commands
from harness import cli
from harness.waiting import LIMIT_S, until
from harness.web import Site

NOT_COMPLETE = 3


def _run(work: Path, *words: str) -> cli.Result:
    return cli.run(*words, code=None, env={}, cwd=work)


def test_every_schemas_command_sends_the_token(work: Path) -> None:
    seen: list[str | None] = []

    class Registry(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            seen.append(self.headers["Authorization"])
            self.send_error(401)

        def do_POST(self) -> None:
            self.do_GET()

        def do_DELETE(self) -> None:
            self.do_GET()

    (work / "s.avsc").write_text('"string"')
    arguments = {"show": "s", "register": "s s.avsc", "check": "s s.avsc", "delete": "s --yes"}
    names = [it.name.split() for it in commands() if it.name.startswith("schemas ")]
    assert len(names) > len(arguments)
    with HTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for name in names:
            words = [*name, *arguments.get(name[1], "").split(), "--url", f"http://127.0.0.1:{server.server_port}"]
            for flags, header in (((), None), (("--token", "abc"), "Bearer abc")):
                seen.clear()
                ended = _run(work, *words, *flags)
                assert ended.returncode != 0 and set(seen) == {header}, (words, seen, ended.stderr)
        server.shutdown()


def test_key_changes_write_a_receipt_and_wait_for_an_offline_broker(work: Path) -> None:
    """Without --timeout, a command ends when the live brokers are done. With it, it waits for the offline one too."""
    root = work / "root.key"
    root.write_text(_run(work, "encryption", "new-root-key").stdout)
    with Site(work, 3, {"ottla.encryption.root.key": f"file:{root}", "ottla.encrypt": "true"}) as site:
        site.ottla("topics", "create", "t", "--replication-factor", "3")
        site.ottla("produce", "t", given=b"v")
        for verb in (["rotate", "t"], ["retire", "t", "--yes"], ["rotate-root", "--restarted"]):
            site.node(3).stop()
            words, receipt = ["encryption", *verb, "-B", site.node(1).bootstrap], work / f"{verb[0]}.json"
            ended = _run(work, *words, "--receipt", str(receipt))
            assert ended.returncode == NOT_COMPLETE and not json.loads(receipt.read_text())["is_complete"], ended
            line = [os.environ["OTTLA_BIN"], *words, "--receipt", str(receipt), "--timeout", f"{LIMIT_S}s"]
            with subprocess.Popen(line, stderr=subprocess.PIPE, text=True) as waiting:
                assert waiting.stderr
                job = next(it.split()[1] for it in waiting.stderr if it.startswith("Job "))
                # This command ends at the moment at which the other one would have ended without the flag.
                site.ottla("erase", "--order", job, code=NOT_COMPLETE)
                site.node(3).start()
                assert waiting.wait(LIMIT_S) == 0 and json.loads(receipt.read_text())["is_complete"], verb
            until("a healthy cluster", lambda: _run(work, "status", "-B", site.bootstrap).returncode == 0)


def test_format_uses_the_data_directory(work: Path) -> None:
    for name in ("first", "second"):
        ended = _run(work, "storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "--standalone", "--data-dir", name)
        assert ended.returncode == 0 and (work / name / "meta.properties").exists(), ended
