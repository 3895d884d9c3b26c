"""The registry and the REST proxy beside Avro's Java library, which is what Confluent's servers call.

`AvroCases` generates pairs of schemas from a seed, and says of each text whether it is valid and how it is printed, of
each pair whether the reader reads the writer, and how a record of the writer is encoded. Ottla must say the same.
"""

import argparse
import base64
import json
import os
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from harness.broker import exit_on_sigterm  # noqa: E402
from harness.report import Report  # noqa: E402
from harness.seed import SEED  # noqa: E402
from harness.waiting import until  # noqa: E402
from harness.web import Site, Web  # noqa: E402

CLIENTS = 8
# The record of every so many cases goes through the proxy.
RECORD_EVERY = 10
V2 = "application/vnd.kafka.{}v2+json"


class Comparison:
    """Takes the generated cases to a registry, from several threads."""

    def __init__(self, site: Site, lines: Iterator[bytes]) -> None:
        self.site, self.cases, self.lock = site, enumerate(lines), threading.Lock()
        # The id of a schema, and a record of it as `json` and in `hex`.
        self.records: list[tuple[int, dict[str, str]]] = []

    def run(self, _client: int) -> Counter[str]:
        """Checks cases until none is left, and counts what it has compared."""
        web, counts = self.site.registry(), Counter[str]()
        while True:
            with self.lock:
                number, line = next(self.cases, (0, b""))
            if not line:
                return counts
            try:
                counts.update(self.check(web, number, json.loads(line)))
            except AssertionError:
                print(f"case {number}: {line.decode()}")
                raise

    def check(self, web: Web, number: int, case: dict[str, Any]) -> Iterator[str]:
        """Yields a word for each agreement."""
        references, ids = [], {}
        if case["reference"]:
            web.post(f"/subjects/reference-{number}/versions", {"schema": case["reference"]}).ok()
            references = [{"name": "reference", "subject": f"reference-{number}", "version": 1}]
        bodies = {side: {"schema": case[side]["text"], "references": references} for side in ("writer", "reader")}
        for side, body in bodies.items():
            answer = web.post(f"/subjects/{side}-{number}/versions", body)
            if "refusal" in case[side]:
                answer.refused(42201)
                yield "refused"
                continue
            assert answer.ok()["schema"] == case[side]["printed"], f"another text: {answer}"
            ids[side] = answer.json["id"]
            yield "printed"
        if "compatible" not in case:
            return
        answer = web.post(f"/compatibility/subjects/writer-{number}/versions/1?verbose=true", bodies["reader"])
        assert answer.ok()["is_compatible"] == case["compatible"], f"another verdict: {answer}"
        yield "compatible" if case["compatible"] else "incompatible"
        if "finding" in case:
            kind, more = case["finding"]
            first = answer.json["messages"][0]
            assert f"errorType:'{kind}'" in first and f"additionalInfo:'{more}'" in first, f"another reason: {answer}"
        # A null is no record, whatever the schema.
        if number % RECORD_EVERY == 0 and case["record"] and case["record"]["json"] != "null":
            self.records.append((ids["writer"], case["record"]))


def consume(web: Web, form: str, count: int) -> list[Any]:
    """The first `count` values of the topic `records`, in one of the proxy's formats."""
    plain, values = V2.format(""), list[Any]()
    web.post(f"/consumers/{form}", {"name": "one", "format": form, "auto.offset.reset": "earliest"}, kind=plain).ok()
    path = f"/consumers/{form}/instances/one"
    web.post(f"{path}/assignments", {"partitions": [{"topic": "records", "partition": 0}]}, kind=plain).ok(204)
    while len(values) < count:
        read = until("records", lambda: web.get(f"{path}/records", headers={"Accept": V2.format(f"{form}.")}).ok())
        values += [record["value"] for record in read]
    return values


def check_records(site: Site, records: list[tuple[int, dict[str, str]]]) -> None:
    """What is produced as JSON is the library's bytes on the topic, and is consumed as the same JSON."""
    web = site.rest()
    assert records, "no record was generated"
    for schema_id, record in records:
        body = {"value_schema_id": schema_id, "records": [{"value": json.loads(record["json"]), "partition": 0}]}
        answer = web.post("/topics/records", body, kind=V2.format("avro."))
        assert not answer.ok()["offsets"][0].get("error_code"), str(answer)
    stored, decoded = (consume(web, form, len(records)) for form in ("binary", "avro"))
    for (schema_id, record), data, value in zip(records, stored, decoded, strict=True):
        assert base64.b64decode(data).hex() == f"00{schema_id:08x}{record['hex']}", f"{record} is stored as {data}"
        assert value == json.loads(record["json"]), f"{record} is consumed as {value}"


def main() -> int:
    exit_on_sigterm()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=3000)
    parser.add_argument("--seed", default=str(SEED))
    options, report = parser.parse_args(), Report()
    java = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-cp", os.environ["OTTLA_AVRO_CLASSES"], "ottla.compat.AvroCases"]
    with (Site(Path(os.environ.get("OTTLA_WORK", ".")).resolve()) as site,
          subprocess.Popen([*java, options.seed, str(options.pairs)], stdout=subprocess.PIPE) as generator):
        assert generator.stdout
        comparison = Comparison(site, generator.stdout)
        with report.check("schemas_and_pairs"), ThreadPoolExecutor(CLIENTS) as pool:
            counts = sum(pool.map(comparison.run, range(CLIENTS)), Counter[str]())
            for name, count in sorted(counts.items()):
                report.figure(name, count, "schemas" if name in ("printed", "refused") else "pairs")
            assert counts["compatible"] + counts["incompatible"] == options.pairs, f"cases are missing: {counts}"
            assert min(counts["compatible"], counts["incompatible"]) > options.pairs / 4, f"one-sided: {counts}"
        generator.kill()
        with report.check("records"):
            check_records(site, comparison.records)
            report.figure("records", len(comparison.records), "records")
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
