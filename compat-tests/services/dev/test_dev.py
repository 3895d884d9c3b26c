"""`ottla dev` and `ottla fault`: what is served, what is left behind, and how a real client meets each fault."""

import json
import os
import signal
import socket
import subprocess
import threading
from pathlib import Path

from running import PROGRAM, Dev, dev, http, ottla

from harness import load
from harness.broker import Broker, Target, free_ports
from harness.waiting import LIMIT_S, until

NO_RETRY = {"retries": 0}


def test_services(work: Path) -> None:
    with dev(work, "orders", "payments:3,plain", "-o", "num.partitions=2") as broker:
        assert [len(broker.leaders(topic)) for topic in ("orders", "payments", "plain")] == [2, 3, 2]
        assert broker.directory.parent == work
        at = broker.addresses
        schema = {"schema": '"string"'}
        assert http("POST", at["registry_url"] + "/subjects/orders-value/versions", schema)[0] == 200
        assert "payments" in json.loads(http("GET", at["rest_url"] + "/topics")[1])
        assert "payments" in http("GET", at["console_url"] + "/topics")[1]
        assert "kafka_" in http("GET", at["metrics_url"])[1]


def test_endings(work: Path) -> None:
    for number in (signal.SIGINT, signal.SIGHUP):
        broker = Dev(work)
        broker.process.send_signal(number)
        assert (broker.process.wait(LIMIT_S), list(work.iterdir())) == (0, [])
    parent = subprocess.Popen(["bash", "-c", '"$0" dev --free-ports --json --exit-with-parent & wait', PROGRAM],
                              env={**os.environ, "TMPDIR": str(work)}, stdout=subprocess.PIPE, text=True)
    assert parent.stdout and Path(json.loads(parent.stdout.readline())["data_dir"]).exists()
    parent.kill()
    # The pipe closes when `ottla dev` has ended, too.
    parent.communicate(timeout=LIMIT_S)
    assert not list(work.iterdir())
    too_late = ottla(work, "dev", "--free-ports", "--nodes", "3", f"--exit-with-parent={parent.pid}")
    assert (too_late.returncode, too_late.stdout, list(work.iterdir())) == (0, "", [])
    reading, writing = os.pipe()
    os.close(reading)
    unread = subprocess.run([PROGRAM, "dev", "--free-ports"], env={**os.environ, "TMPDIR": str(work)}, stdout=writing,
                            timeout=LIMIT_S, check=False)
    os.close(writing)
    assert (unread.returncode, list(work.iterdir())) == (1, [])
    with dev(work) as living:
        killed = Dev(work)
        killed.process.kill()
        killed.process.wait()
        with dev(work):
            until("the sweep", lambda: not killed.directory.exists())
        assert living.send("t", "still here") is None


def test_wrong_starts(work: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        for words, code, said in [
            (["--port", str(port)], 1, f"127.0.0.1:{port}"),
            # The next two ports may belong to outgoing connections, and be named first.
            (["--port", str(port), "--nodes", "3"], 1, "cannot bind 127.0.0.1:"),
            (["a.b", "a_b"], 1, "a_b"),
            (["-o", "num.partitions=many"], 2, "num.partitions"),
            (["-o", f"log.dirs={work}"], 2, "log.dirs"),
            (["no/topic"], 2, "no/topic"),
        ]:
            done = ottla(work, "dev", "--free-ports", *words)
            assert (done.returncode, done.stdout, list(work.iterdir())) == (code, "", []), (words, done.stderr)
            assert said in done.stderr, (words, done.stderr)


def test_errors(work: Path) -> None:
    with dev(work, "t", "other") as broker:
        broker.fault("error", "Produce", "NOT_ENOUGH_REPLICAS", "--topic", "t", "--count", "2")
        sent = [broker.send(topic, "refused", NO_RETRY) for topic in ("other", "t", "t")]
        assert sent == [None, "NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS"], sent
        broker.fault("error", "Produce", "NOT_LEADER_OR_FOLLOWER", "--count", "3")
        broker.fault("error", "Fetch", "NOT_LEADER_OR_FOLLOWER")
        broker.fault("error", "JoinGroup", "COORDINATOR_LOAD_IN_PROGRESS")
        broker.fault("error", "Produce", "POLICY_VIOLATION", "--client-id", "unlucky", "--until-cleared")
        assert broker.send("t", "retried") is None
        assert broker.read("t", "retried") == ["retried"]
        assert broker.send("t", "refused", {"client.id": "unlucky"}) == "POLICY_VIOLATION"
        assert broker.hits() == [2, 3, 1, 1, 1]
        assert broker.fault("clear")["faults"] == []
        assert broker.send("t", "lucky", {"client.id": "unlucky"}) is None


def test_late_and_lost_answers(work: Path) -> None:
    with dev(work, "t") as broker:
        # The record is stored although its answer is lost: only an idempotent producer does not store it again.
        for value, is_idempotent in (("twice", False), ("once", True)):
            broker.fault("drop", "Produce")
            assert broker.send("t", value, {"enable.idempotence": is_idempotent}) is None
        broker.fault("delay", "Produce", "3600000")
        sender = threading.Thread(target=broker.send, args=("t", "late"))
        sender.start()
        assert broker.read("t", "late") == ["twice", "twice", "once", "late"]
        assert sender.is_alive()
        broker.fault("clear")
        sender.join(LIMIT_S)
        assert not sender.is_alive()


def test_one_node(work: Path) -> None:
    with dev(work, "t") as broker:
        assert broker.send("t", "first") is None
        broker.fault("fill-disk")
        for how in ([], ["--abrupt"]):
            assert broker.send("t", "refused", NO_RETRY) == "KAFKA_STORAGE_ERROR"
            assert http("GET", broker.addresses["console_url"] + "/topics")[0] == 200
            assert not broker.fault("stop-node", "1", *how)["nodes"][0]["running"]
            with socket.socket() as client:
                assert client.connect_ex(("127.0.0.1", int(broker.addresses["bootstrap_servers"].split(":")[1])))
            broker.fault("start-node", "1")
        broker.fault("free-disk")
        assert broker.send("t", "last") is None
        assert broker.read("t", "last") == ["first", "last"]


def test_three_nodes(work: Path) -> None:
    with dev(work, "--nodes", "3", "t:3") as broker:
        schemas = broker.addresses["registry_url"] + "/subjects"
        ledger = load.Ledger(broker.addresses["bootstrap_servers"], "t", 3, 100,
                             {**broker.kafka(), "enable.idempotence": True}, pause_s=0.005)
        ledger.start()
        # Neither replication nor the registry meets the faults of clients.
        broker.fault("drop", "Fetch", "--until-cleared")
        assert http("POST", schemas + "/s/versions", {"schema": '"string"'})[0] == 200
        ledger.await_every_partition()
        assert broker.hits() == [0]
        for node in ("1", "2", "3"):
            assert broker.fault("move-leader", "t", "--partition", "1", "--node", node) == {"leader": int(node)}
            assert broker.leaders("t")[1] == int(node)
            broker.fault("stop-node", node, *(["--abrupt"] if node != "2" else []))
            assert not {int(node), -1} & set(broker.leaders("t"))
            ledger.await_every_partition()
            broker.fault("start-node", node)
        for node in ("1", "2", "3"):
            broker.fault("stop-node", node, "--abrupt")
        assert [node["running"] for node in broker.fault("start-node", "2")["nodes"]] == [False, True, False]
        broker.fault("clear")
        ledger.await_every_partition()
        ledger.finish()
        assert http("GET", schemas) == (200, '["s"]')


def test_forwarded_requests(work: Path) -> None:
    """Two of the three nodes would hand the request to the controller."""
    with dev(work, "--nodes", "3") as broker:
        for node in broker.addresses["nodes"]:
            broker.fault("error", "CreateTopics", "POLICY_VIOLATION", "--topic", "bad", "--node", str(node["id"]))
            good, bad = (ottla(work, "topics", "create", topic, "--bootstrap-server", node["address"])
                         for topic in (f"good-{node['id']}", "bad"))
            assert good.returncode == 0 and "POLICY_VIOLATION" in bad.stdout + bad.stderr, (good, bad)
        assert broker.hits() == [1, 1, 1] and "bad" not in broker.admin().list_topics(timeout=LIMIT_S).topics


def test_wrong_orders(work: Path) -> None:
    with dev(work, "t") as broker:
        faults = broker.addresses["faults_url"] + "/faults"
        for route, body, status, said in [
            ("error", {"api": "Prodce", "error": 6}, 400, "the closest match is Produce"),
            ("error", {"api": "Produce"}, 400, "`error`"),
            ("drop", {"api": "Produce", "times": 2}, 400, "times"),
            ("drop", {"api": "Produce", "count": 0}, 400, "count"),
            ("delay", {"api": "Produce", "ms": 5, "topic": "t"}, 400, "`topic`"),
            ("stop-node", {"node": 2}, 400, "the only node is 1"),
            ("move-leader", {"topic": "t"}, 400, "--nodes 3"),
            ("move-leader", {"topic": "u"}, 400, "partition u-0 does not exist"),
            ("explode", {}, 404, "fill-disk"),
        ]:
            found, text = http("POST", f"{faults}/{route}", body)
            assert found == status and said in json.loads(text)["message"], (route, body, text)
        for headers in ({"Origin": "http://example.org"}, {"Host": "example.org"}):
            assert http("POST", faults + "/fill-disk", {}, **headers)[0] == 403
        state = json.loads(http("GET", faults)[1])
        assert (state["faults"], state["nodes"][0]["disk_full"]) == ([], False)
        assert ottla(work, "fault", "--url", broker.addresses["faults_url"], "stop-node", "7").returncode == 2


def test_ordinary_broker(work: Path) -> None:
    """It has no port of faults, and none of its ports has their routes."""
    ports = dict(zip(("registry", "rest", "console", "metrics"), free_ports(4), strict=True))
    settings = {f"ottla.{name}.listener": f"127.0.0.1:{port}" for name, port in ports.items()}
    with Broker(Target.from_env(), work, settings):
        for port in ports.values():
            assert http("GET", f"http://127.0.0.1:{port}/faults")[0] == 404
            done = ottla(work, "fault", "--url", f"http://127.0.0.1:{port}", "fill-disk")
            assert done.returncode == 1 and "Only `ottla dev` supports fault injection" in done.stderr, done.stderr
