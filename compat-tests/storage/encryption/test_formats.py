"""A data directory of storage format 3, as an earlier release wrote it, opens whole.

`format-3.tar.xz` is from `928d2afa`: `OTTLA_BIN=… python test_formats.py`, with compat-tests in PYTHONPATH.
"""

import shutil
import tarfile
import tempfile
from pathlib import Path

from keyed import ENCRYPTED, ROOT, flags, holders, keyed_broker, producer, read, send

from harness import load
from harness.broker import Broker
from harness.cli import ottla
from harness.waiting import LIMIT_S, until

SAMPLE = Path(__file__).with_name("format-3.tar.xz")
VALUE = b"a value that no file shows"
RECORDS = [(b"%d" % number, VALUE) for number in range(30)]
# Of the sample's records, the first are sealed, and the others were in the value log when the broker was killed.
SEALED, STORED = 10, 20


def sample_broker(work: Path) -> Broker:
    broker = keyed_broker(work, {"ottla.log.preallocate": "false", "ottla.seal.delay.ms": "0"})
    (work / "root.key").write_text("03" * 32)
    return broker


def test_format_3_opens(work: Path) -> None:
    broker = sample_broker(work)
    shutil.unpack_archive(SAMPLE, broker.data)
    with broker:
        assert [record[1:] for record in read(broker.bootstrap, "t")] == RECORDS[:STORED]
        send(producer(broker.bootstrap), "t", RECORDS[STORED:])
        broker.kill()
        broker.start()
        assert [record[1:] for record in read(broker.bootstrap, "t")] == RECORDS
    assert not holders(VALUE, broker.data)
    ottla("verify", broker.data, *flags({ROOT: broker.settings[ROOT]}))


def write_sample(work: Path) -> None:
    with sample_broker(work) as broker:
        load.create_topic(broker.bootstrap, "t", 1, {**ENCRYPTED, "retention.ms": "-1"})
        send(producer(broker.bootstrap), "t", RECORDS[:SEALED])
        # A value file with deleted batches is sealed.
        load.create_topic(broker.bootstrap, "filler", 1)
        send(producer(broker.bootstrap), "filler", [(b"", bytes(400_000))])
        admin = load.admin(broker.bootstrap)
        admin.delete_topics(["filler"])["filler"].result(LIMIT_S)
        until("a sealed file", lambda: list(broker.data.glob("records/sealed/*.sealed")))
        broker.stop()
        broker.settings["ottla.seal.delay.ms"] = "3600000"
        broker.start()
        send(producer(broker.bootstrap), "t", RECORDS[SEALED:STORED])
        broker.kill()
    with tarfile.open(SAMPLE, "w:xz") as sample:
        for path in sorted(broker.data.rglob("*")):
            if not path.name.startswith(("LOG", "LOCK")):
                sample.add(path, str(path.relative_to(broker.data)), recursive=False)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        write_sample(Path(folder))
