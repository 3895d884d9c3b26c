"""Groups of every type in every state that a silent member can hold, as the tools for groups show them."""

from held import Classic, Consumer, Sharer, Streamer
from session import NEVER_MS

TOOLS = {Classic: "kafka-consumer-groups", Consumer: "kafka-consumer-groups", Sharer: "kafka-share-groups",
         Streamer: "kafka-streams-groups"}


def wait(s, member, state):
    """Waits until the group of a member is in a state."""
    s.until(f"{member.group}-{state}-state", lambda lines: any(f" {state} " in line for line in lines),
            TOOLS[type(member)], "--describe", "--group", member.group, "--state")


def look(s, member, state):
    """The same, and keeps what its tool shows of the members."""
    wait(s, member, state)
    if state != "Empty":
        s.step(f"{member.group}-{state}-members", TOOLS[type(member)], "--describe", "--group", member.group,
               "--members", "--verbose", unordered=True)


def group_states(s):
    """kafka-groups, kafka-consumer-groups, kafka-share-groups and kafka-streams-groups."""
    s.step("create", "kafka-topics", "--create", "--topic", "held", "--partitions", "2")
    s.step("nobody", "kafka-consumer-groups", "--describe", "--group", "nobody", code=None)  # creates what they need
    port = s.broker.port
    with Classic(port, "old", "one", "held") as one:
        look(s, one, "CompletingRebalance")
        with Classic(port, "old", "two", "held", waits=True):
            look(s, one, "PreparingRebalance")
            with Consumer(port, "new", "one", "held") as first, Sharer(port, "queue", "one", "held") as sharer:
                look(s, first, "Stable")
                look(s, sharer, "Stable")
                with Consumer(port, "new", "two", "held") as second:
                    look(s, first, "Reconciling")
                    s.step("list", "kafka-groups", "--list", unordered=True)
                    second.leave()
                first.leave()
                sharer.leave()
                look(s, first, "Empty")
                look(s, sharer, "Empty")
    with Streamer(port, "unready", "one", "missing") as unready, Streamer(port, "job", "one", "held") as first:
        look(s, unready, "NotReady")
        look(s, first, "Stable")
        with Streamer(port, "job", "two", "held") as second:
            look(s, first, "Reconciling")
            second.leave()
        first.leave()
        look(s, first, "Empty")
        s.step("list-at-the-end", "kafka-groups", "--list", unordered=True)
    for kind, group, protocol in ((Consumer, "slow", "consumer"), (Streamer, "slow-job", "streams")):
        # The second member waits for its share until the interval has passed since the first one got all.
        s.step(f"{group}-interval", "kafka-configs", "--alter", "--entity-type", "groups", "--entity-name", group,
               "--add-config", f"{protocol}.assignment.interval.ms={NEVER_MS}")
        with kind(port, group, "one", "held") as first:
            wait(s, first, "Stable")
            with kind(port, group, "two", "held"):
                look(s, first, "Assigning")


CASES = [group_states]
