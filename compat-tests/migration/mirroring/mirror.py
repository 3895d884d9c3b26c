"""The mirror `old` as its operator sees it, and the two clusters of a case."""

import json
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from batches import offset_of
from proxy import Proxy
from side import EARLIEST, Side

from harness import cli
from harness.waiting import LIMIT_S, until
from harness.web import Site

REFRESH, QUIET = "mirror.metadata.refresh.interval.ms", "ottla.mirror.stop.quiet.ms"
SETTINGS = {REFRESH: "200", QUIET: "200", "ottla.registry.listener": "", "ottla.rest.listener": "",
            "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
# Only an order begins a round of syncing, and a stop does not wait for quiet.
ONLY_ON_ORDERS = {REFRESH: "3600000", QUIET: "0"}
NOT_ENOUGH_REPLICAS = 19


class Mirror:
    """`lines` are its settings. `site` is the cluster that gets the copy."""

    def __init__(self, source: Side, site: Site, lines: str, name: str = "old") -> None:
        self.source, self.site, self.lines, self.name = source, site, lines, name
        self.target = Side(site.nodes, site.kafka())
        self.file = site.work / "source.properties"

    def ottla(self, *words: object, code: int | None = 0, user: str = "admin") -> str:
        """Runs a command against the target, which must end with `code` unless that is None. Returns all it printed."""
        ended = self._run(words, user, code)
        return ended.stdout + ended.stderr

    def order(self, *words: object, code: int | None = 0, user: str = "admin") -> str:
        """Runs `ottla cluster-mirrors` for this mirror."""
        return self.ottla("cluster-mirrors", "--mirror", self.name, *words, code=code, user=user)

    def define(self, action: str = "--create", more: str = "", code: int = 0) -> str:
        """Sends the settings, with `more` lines behind them."""
        self.file.write_text(f"{self.lines}\n{more}\n")
        return self.order(action, "--mirror-config", self.file, code=code)

    def start(self, more: str = "") -> None:
        """Creates it, and starts all topics."""
        self.define(more=more)
        self.order("--start", "--timeout", f"{LIMIT_S}s")

    def stop(self, *words: str) -> str:
        """Stops to the end."""
        return self.order("--stop", "--timeout", f"{LIMIT_S - 5}s", *words)

    def begin_stop(self, *words: str) -> None:
        """Orders a stop that cannot end yet."""
        assert "The cutover continues" in self.order("--stop", "--timeout", "1ms", *words, code=1)

    def pause(self, topic: str) -> None:
        """Pauses a topic, and waits until its leaders have."""
        self.order("--pause", "--topics", topic)
        until("the pause", lambda: all(it["progress"] and it["progress"]["lag"] is None
                                       for it in self.partitions(topic)))

    def describe(self) -> Any:
        """The JSON of --describe."""
        words = ("cluster-mirrors", "--mirror", self.name, "--describe", "--json")
        return json.loads(until("--describe", lambda: self._run(words, "admin").stdout))["mirrors"][0]

    def states(self) -> dict[str, str]:
        """By topic; FAILED if a partition has."""
        return {topic["name"]: "FAILED" if any(it["failure"] for it in topic["partitions"]) else topic["state"]
                for topic in self.describe()["topics"]}

    def partitions(self, topic: str) -> list[Any]:
        """What --describe says of each."""
        return next(it["partitions"] for it in self.describe()["topics"] if it["name"] == topic)

    def progress(self, topic: str) -> Any:
        """What the leader of partition 0 says."""
        return until("a leader's report", lambda: self.partitions(topic)[0]["progress"])

    def await_failure(self, topic: str, words: str) -> None:
        """Waits until partition 0 has failed. The reason must have these words, and --describe must fail with it."""
        failure = until(f"the failure of {topic}", lambda: self.partitions(topic)[0]["failure"])
        assert words in failure, failure
        assert words in self.order("--describe", "--failed", code=1)

    def await_unhealthy(self) -> None:
        """Waits until `ottla status` says that the copy is incomplete."""
        until("the condition", lambda: "a mirror is missing" in self.ottla("status", code=None))

    def await_error(self, topic: str, words: str = "") -> None:
        """Waits for an error of partition 0 that is retried. The lag is unknown then."""
        def failing() -> Any:
            progress = self.progress(topic)
            return progress["error"] and words in progress["error"] and progress

        progress = until(f"an error with {words!r}", failing)
        assert progress["lag"] is None and self.states()[topic] != "FAILED", progress

    def await_notice(self, words: str, **about: str) -> None:
        """Waits for a notice with these words, about an `area`, a `topic` or a `group`."""
        until(f"a notice with {words!r}", lambda: any(words in it["text"] and about.items() <= it.items()
                                                      for it in (self.describe()["sync"] or {}).get("notices", [])))

    def await_obstacle(self, words: str) -> None:
        """Waits until the stop says that it waits for this."""
        def obstacle() -> str:
            return ((self.describe()["sync"] or {}).get("stop_waits_for") or {}).get("text", "")

        until(f"the stop waits for {words!r}", lambda: words in obstacle())

    def await_level(self, *topics: str) -> None:
        """Waits until the copies begin and end where their topics do."""
        for topic in topics:
            until(f"the copy of {topic}", lambda: self.target.ends(topic) == self.source.ends(topic)
                  and self.target.ends(topic, EARLIEST) == self.source.ends(topic, EARLIEST))

    def await_same(self, *topics: str) -> None:
        """The same, and then every batch must have the same bytes."""
        self.await_level(*topics)
        for topic in topics:
            for partition in range(len(self.source.ends(topic))):
                theirs, ours = (side.batches(topic, partition) for side in (self.source, self.target))
                assert ours == theirs, f"{topic}-{partition} differs at {sorted(map(offset_of, {*ours} ^ {*theirs}))}"

    def _run(self, words: tuple[object, ...], user: str, code: int | None = None) -> cli.Result:
        return cli.run(*words, "--command-config", self.site.client_properties(user), code=code)


def site(work: Path, nodes: int = 1, settings: Mapping[str, str] | None = None, **security: bool) -> Site:
    """An Ottla cluster that does not run yet."""
    return Site(work, nodes, {**SETTINGS, **(settings or {})}, **security)


@contextmanager
def copy_of(source: Side, target: Site, lines: str | None = None) -> Iterator[Mirror]:
    """Runs the target. The mirror is not created yet. A case that fails prints what --describe says."""
    with target:
        mirror = Mirror(source, target, lines or f"bootstrap.servers={source.kafka()['bootstrap.servers']}")
        try:
            yield mirror
        except Exception:
            if all(node.alive() for node in target.nodes):
                print(mirror.order("--describe", "--partitions", code=None), flush=True)
            raise
        finally:
            mirror.target.close()


@contextmanager
def stage(work: Path, source: Site | None = None, target: Site | None = None,
          proxy: Proxy | None = None) -> Iterator[tuple[Side, Side, Mirror]]:
    """Runs two clusters of Ottla, by default of one node each. Gives the source, the target and the mirror."""
    source = source or site(work / "source")
    lines = source.client_properties().read_text()
    if proxy:
        lines = "bootstrap.servers=" + ",".join(map(proxy.stand_before, source.nodes))
    with closing(proxy or Proxy()), source, closing(Side(source.nodes, source.kafka())) as side:
        with copy_of(side, target or site(work / "target"), lines) as mirror:
            yield side, mirror.target, mirror
