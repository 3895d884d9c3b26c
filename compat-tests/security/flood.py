"""Connections without end, and handshakes of TLS that are begun and left, from many addresses, while another client
sends and reads over TLS. That client notices no error; how long its records take is reported for each kind of flood.

Everything is on this machine: the flood comes from addresses of 127.0.0.0/8 and goes to a broker of this test. The
flooders take processor time from the client, so each flood also goes to a second broker ("elsewhere"), for comparison.
"""

import multiprocessing
import os
import resource
import socket
import ssl
import statistics
import struct
import sys
import threading
import time
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness.broker import Broker, Target, exit_on_sigterm
from harness.report import Report
from harness.stores import Stores

STALLED = 1000
FLOODERS = 4
ROUNDS = 3000
TOPIC = "witness"
LIMIT_S = 120
# Connections a second of the floods that leave processor time to the client.
PACED = 1000
# At a full backlog the kernel would try again after a second, in which there would be no flood.
RETRY_S = 0.01


def client_hello():
    """How a client begins TLS."""
    outgoing = ssl.MemoryBIO()
    client = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    try:
        client.do_handshake()
    except ssl.SSLWantReadError:
        return outgoing.read()
    raise AssertionError("a handshake without another side")


class Witness(threading.Thread):
    """A client that sends a record and reads it back, over and over."""

    def __init__(self, settings):
        super().__init__(daemon=True)
        self.settings, self.error = settings, None
        self.times_ms, self.changed, self.stopping = [], threading.Condition(), False

    def run(self):
        try:
            producer = Producer({**self.settings, "linger.ms": 0})
            consumer = Consumer({**self.settings, "group.id": "witness", "auto.offset.reset": "earliest",
                                 "fetch.wait.max.ms": 50})
            consumer.assign([TopicPartition(TOPIC, 0, 0)])
            for number in count():
                if self.stopping:
                    break
                self._round(producer, consumer, str(number).encode())
            consumer.close()
        except Exception as error:
            self.error = error
        with self.changed:
            self.changed.notify_all()

    def _round(self, producer, consumer, value):
        began, failures = time.monotonic(), []
        producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, _: error and failures.append(error))
        if producer.flush(30) or failures:
            raise RuntimeError(f"a record was not taken: {failures}")
        message = consumer.poll(30)
        if message is None or message.error() or message.value() != value:
            raise RuntimeError(f"{value} did not come back: {message and (message.error() or message.value())}")
        with self.changed:
            self.times_ms.append((time.monotonic() - began) * 1000)
            self.changed.notify_all()

    def measure(self, report, what):
        """Waits for some round trips, and reports how long they took."""
        with self.changed:
            begun = len(self.times_ms)
            if not self.changed.wait_for(lambda: self.error or len(self.times_ms) >= begun + ROUNDS, LIMIT_S):
                raise TimeoutError(f"{len(self.times_ms) - begun} round trips in {LIMIT_S} s")
            times_ms = self.times_ms[begun:]
        if self.error:
            raise self.error
        for name, value in (("p50", statistics.median(times_ms)), ("p99", statistics.quantiles(times_ms, n=100)[98])):
            report.figure(f"{what}-{name}", round(value, 1), "ms")


def flood(index, address, kind, stopping, made):
    """Connects, says something and resets the connection, until it is stopped; `made` counts the connections."""
    said, reads, rate = kind
    began = time.monotonic()
    while not stopping.is_set():
        number = made.value
        if rate:
            time.sleep(max(0, began + number * FLOODERS / rate - time.monotonic()))
        with connect(address, f"127.{10 + index}.{number // 250 % 250}.{1 + number % 250}") as connection:
            connection.sendall(said)
            # The other half of the handshake is computed for nothing.
            if reads and not connection.recv(1):
                raise AssertionError("the broker does not answer")
        made.value += 1


class Flood:
    """Processes that flood the broker until the block ends."""

    def __init__(self, address, kind):
        apart = multiprocessing.get_context("spawn")
        self.stopping, self.made = apart.Event(), [apart.Value("i", 0) for _ in range(FLOODERS)]
        self.processes = [apart.Process(target=flood, args=(index, address, kind, self.stopping, made))
                          for index, made in enumerate(self.made)]

    def __enter__(self):
        for process in self.processes:
            process.start()
        while not all(made.value for made in self.made):
            if not all(process.is_alive() for process in self.processes):
                raise RuntimeError("a flooder has ended")
            time.sleep(0.05)
        self.began, self.before = time.monotonic(), self._count()
        return self

    def _count(self):
        return sum(made.value for made in self.made)

    def __exit__(self, *_):
        self.rate = round((self._count() - self.before) / (time.monotonic() - self.began))
        self.stopping.set()
        for process in self.processes:
            process.join(60)
            if process.exitcode:
                raise RuntimeError("a flooder was not served")


def connect(address, source):
    """A connection from another address, which ends with a reset: no port is left waiting."""
    deadline, connection = time.monotonic() + 30, None
    while connection is None:
        try:
            connection = socket.create_connection(address, timeout=RETRY_S, source_address=(source, 0))
        except TimeoutError:
            if time.monotonic() > deadline:
                raise
    connection.settimeout(30)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return connection


def tls_broker(work: Path, stores: Stores) -> Broker:
    """A broker whose only listener for clients has TLS."""
    work.mkdir()
    broker = Broker(Target.from_env(), work, stores.settings())
    listener = f"SSL://{broker.bootstrap}"
    controller = f",CONTROLLER://127.0.0.1:{broker.second_port}" if broker.target.kind == "kafka" else ""
    broker.settings.update({"listeners": listener + controller, "advertised.listeners": listener,
                            "listener.security.protocol.map": "SSL:SSL,CONTROLLER:PLAINTEXT",
                            "inter.broker.listener.name": "SSL"})
    return broker


def main():
    """Runs every flood."""
    exit_on_sigterm()
    report, work = Report(), Path(os.environ["OTTLA_WORK"])
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    stores, hello = Stores(work / "stores"), client_hello()
    broker, neighbour = (tls_broker(work / name, stores) for name in ("broker", "neighbour"))
    address = (broker.host, broker.port)
    with broker, neighbour:
        settings = {"bootstrap.servers": broker.bootstrap, "security.protocol": "SSL",
                    "ssl.ca.location": str(stores.folder / "ca.pem")}
        admin = AdminClient(settings)
        admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result(60)
        witness = Witness(settings)
        witness.start()
        with report.check("calm"):
            witness.measure(report, "warm-up")
            witness.measure(report, "calm")
        with report.check("handshakes-that-stall"):
            stalled = [connect(address, f"127.9.{number // 250}.{1 + number % 250}") for number in range(STALLED)]
            for connection in stalled:
                connection.sendall(hello[:len(hello) // 2])
            witness.measure(report, "stalled")
            for connection in stalled:
                connection.close()
        floods = {"paced-connections": (hello[:1], False, PACED), "paced-handshakes": (hello, True, PACED),
                  "connections": (hello[:1], False, 0), "handshakes": (hello, True, 0)}
        for what, kind in floods.items():
            with report.check(f"flood-of-{what}"):
                with Flood((neighbour.host, neighbour.port), kind):
                    witness.measure(report, f"{what}-elsewhere")
                with Flood(address, kind) as attack:
                    witness.measure(report, what)
                report.figure(f"{what}-rate", attack.rate, "1/s")
        with report.check("witness"):
            witness.stopping = True
            witness.join(60)
            if witness.error:
                raise witness.error
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
