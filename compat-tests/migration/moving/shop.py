"""The JVM with all clients, src/Shop.java, which also lists the orders."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import old_kafka, toolchain


class Shop:
    """Gives orders to a running JVM."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self.process = process

    def order(self, *words: object) -> list[str]:
        """Waits until an order is carried out. Returns the lines of the answer."""
        assert self.process.stdin and self.process.stdout
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        lines = []
        while (line := self.process.stdout.readline()) != "done\n":
            assert line, f"the clients have failed, at the order {words[0]} or before it"
            lines.append(line.strip())
        return lines


@contextmanager
def opened(folder: Path) -> Iterator[Shop]:
    """Runs the JVM in a folder, to which the paths in client properties are relative."""
    classes = toolchain.java_classes(Path(__file__).resolve().parent, old_kafka.VERSIONS[-1])
    # RocksDB unpacks its library there, and a JVM that is killed does not delete it.
    command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={folder}", "-cp",
               classes, "Shop"]
    with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Shop(process)
        finally:
            process.kill()
