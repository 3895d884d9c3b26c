"""Members of groups that only stay alive: they never give a partition back, assign, or join again. So a group stays in
the state that this leads to for as long as tools look at it.

Each is a thread that sends a bare heartbeat twice a second. The encodings are those of the versions named below.
"""

import threading

from harness.raw_client import RawClient, encode, request, streams_join_fields

BEAT_S = 0.5
LIMIT_S = 60
REBALANCE_MS = 600_000
MEMBER_ID_REQUIRED = 79
# The coordinator loads, or its topic is being created.
NOT_YET = (14, 15, 16)


class Member:
    """A member of one group. Leaving the block ends it; `leave` says goodbye first."""

    API = ("", 0)

    def __init__(self, port, group, name, topic):
        self.group, self.name, self.topic, self.epoch = group, name, topic, 0
        self.connection = RawClient(f"127.0.0.1:{port}", LIMIT_S)
        self.stopping, self.failure = threading.Event(), None
        self.thread = threading.Thread(target=self._live, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self._stop()
        self.connection.close()
        if self.failure:
            raise self.failure

    def _stop(self):
        self.stopping.set()
        self.thread.join(LIMIT_S)

    def leave(self):
        """Leaves the group."""
        self._stop()
        self.epoch = -1
        self.beat()

    def _live(self):
        try:
            while not self.stopping.is_set():
                self.beat()
                self.stopping.wait(BEAT_S)
        except (OSError, AssertionError) as failure:
            self.failure = failure

    def beat(self):
        """One heartbeat; the answers of all new protocols begin alike."""
        response = self.connection.call(*self.API, group_id=self.group, member_id=self.name, member_epoch=self.epoch,
                                        instance_id=None, rack_id=None, **self.body(self.epoch == 0))
        if (error := response["error_code"]) in NOT_YET:
            return
        assert error == 0, f"{self.group} {self.name}: error {error}"
        self.epoch = response["member_epoch"]

    def body(self, joins):
        """The fields that differ between the protocols."""
        raise NotImplementedError


class Consumer(Member):
    """ConsumerGroupHeartbeat v0."""

    API = ("ConsumerGroupHeartbeat", 0)

    def body(self, joins):
        timeout, topics, owned = (REBALANCE_MS, [self.topic], []) if joins else (-1, None, None)
        return {"rebalance_timeout_ms": timeout, "subscribed_topic_names": topics, "server_assignor": None,
                "topic_partitions": owned}


class Sharer(Member):
    """ShareGroupHeartbeat v1."""

    API = ("ShareGroupHeartbeat", 1)

    def body(self, joins):
        return {"subscribed_topic_names": [self.topic] if joins else None}


class Streamer(Member):
    """StreamsGroupHeartbeat v0, with one subtopology that reads the topic and keeps no state."""

    API = ("StreamsGroupHeartbeat", 0)

    def body(self, joins):
        joining = streams_join_fields(f"process-{self.name}", self.topic, REBALANCE_MS)
        if joins:
            return joining
        return {**dict.fromkeys(joining), "endpoint_information_epoch": 0, "rebalance_timeout_ms": -1,
                "shutdown_application": False}


class Classic(Member):
    """JoinGroup v5 and Heartbeat v3. The first member leads and never assigns; a later one waits for it."""

    def __init__(self, port, group, name, topic, waits=False):
        super().__init__(port, group, name, topic)
        self.generation, self.member_id, self.waits = None, "", waits

    def beat(self):
        if self.generation is None:
            self._join()
        elif not self.waits:
            # It says that a rebalance has begun, which this member ignores.
            self.connection.call("Heartbeat", 3, group_id=self.group, generation_id=self.generation,
                                 member_id=self.member_id, group_instance_id=None)

    def _join(self):
        subscription = encode("i16", 0) + encode(["str"], [self.topic]) + encode("bytes", None)
        fields = {"group_id": self.group, "session_timeout_ms": 45_000, "rebalance_timeout_ms": 300_000,
                  "group_instance_id": None, "protocol_type": "consumer",
                  "protocols": [{"name": "range", "metadata": subscription}]}
        response = self.connection.call("JoinGroup", 5, member_id="", **fields)
        error, self.member_id = response["error_code"], response["member_id"]
        if error in NOT_YET:
            return
        assert error == MEMBER_ID_REQUIRED, f"{self.group} {self.name}: error {error}"
        if self.waits:
            self.generation = -1  # the answer is not read
            self.connection.send(request("JoinGroup", 5, member_id=self.member_id, **fields))
            return
        response = self.connection.call("JoinGroup", 5, member_id=self.member_id, **fields)
        error, self.generation = response["error_code"], response["generation_id"]
        assert error == 0, f"{self.group} {self.name}: error {error}"
