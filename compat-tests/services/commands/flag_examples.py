"""The tables of test_flags.py: how each flag is checked, and the files and cluster state that the examples use."""

import json
from dataclasses import dataclass


@dataclass(frozen=True)
class Example:
    """A command line, and variants of it that must each have a different outcome.

    In all fields, @ is a name that is new in every run, and $NAME is an address or path from `Clusters.values`.
    """

    line: str
    # Separated by " | ". A variant is appended to the line, or replaces a part of it: "OLD => NEW". It checks its first
    # flag. It must exit with code 0, so that an invalid value is no effect, unless it ends with " !".
    variants: str
    # Commands that run before the line, and commands after it whose output is part of the outcome. Separated by "; ".
    before: str = ""
    after: str = ""
    # A pattern for the parts of the output that are compared, where other parts differ between identical runs.
    only: str = ".+"


FILLED = "topics create @ -p 2; produce @ -f lines -p 0; produce @ -f lines -p 1"
EMPTY, READ = "topics create @ -p 7", "consume @ --until end --offsets --keys --headers"
GROUP = "groups seek @ --topic t --topic u --to 1 -y"
RESOURCES = "--group @ | --transactional-id @ | --cluster | --delegation-token @ | --user-principal User:@"
ACL = "--principal User:@ --operation all --topic @"
ALL_ACLS = f"acls add {ACL} {RESOURCES.replace(' | ', ' ')}"
ACL_FLAGS = ("--principal User:@b | --operation all => --operation read | --operation all => --producer"
             f" | --operation all => --consumer --group @ | --topic @b | {RESOURCES} | --prefixed | --deny"
             " | --host 127.0.0.9")
COLUMNS = "--timestamps | --offsets | --headers | --keys"
FAULT = "--count 2 | --until-cleared | --node 2 | --client-id other"
SCHEMA, FORMAT = "schemas register @ string.avsc", "storage format --data-dir @ -t AAAAAAAAAAAAAAAAAAAAAQ"
POLICY = "policies create @ --topics @ --exclude @c"
RULES = ("--exclude @b | --partitions ..9 => --partitions ..8 | --replication-factor ..3 | --range retention.ms=1h.."
         " | --allow cleanup.policy=delete | --deletion-protection")
DEAD = "topics create @ @-out; produce @ -f dead.jsonl --json"

EXAMPLES = [
    Example("status", "--topic t", only="^No leader of t"),
    Example("topics --list", "--exclude-internal", only="^__.*"),
    Example("topics --describe --topic t", "--describe => --list | --topic t => --topic u | --topics-with-overrides"
            " | --under-replicated-partitions | --unavailable-partitions | --under-min-isr-partitions"
            " | --at-min-isr-partitions"),
    Example("topics --describe --topic @", "--if-exists | --describe => --create"),
    Example("topics --describe --topic @", "--describe => --delete | --describe => --alter --partitions 9", EMPTY,
            "topics describe @"),
    Example("topics --list --topic t", "--list => --describe"),
    Example("topics --create --topic t", "--if-not-exists"),
    Example("topics --create --topic @", "--partitions 2 | --config retention.ms=1",
            after="topics --describe --topic @"),
    Example("topics --create --topic @ -B $B3", "--replication-factor 1 | --replica-assignment 1:2",
            after="topics --describe --topic @ -B $B3", only=r"ReplicationFactor: \d"),
    Example("topics list", "--internal", only=r"^_\w+"),
    Example("topics alter @ -p 7", "--delete-config retention.ms", f"{EMPTY} -c retention.ms=1",
            "configs --topic @ --changed"),
    Example("topics delete @", "--yes", EMPTY),
    Example("topics delete-records @ --before 1", "--dry-run | --yes", FILLED),
    Example("topics delete-records @ --before 1 -y", "--before 1 => --before 2 | --partition 1", FILLED),
    Example("produce @ -f lines -p 0", "produce @ => produce --topic @b | -f lines => --file keys | --key k"
            " | --key-separator : | --header a=b | -p 0 => --partition 1 | --tombstones | --exact", EMPTY, READ),
    Example("produce @ -f lines -k key", "--partitioner crc32", EMPTY, READ),
    Example("produce @ -f placed.jsonl --json", "--ignore-partitions", EMPTY, READ),
    Example("produce @ -f long", "--compression gzip", "topics create @", "topics describe @"),
    Example("produce avro -f string -p 0", "--encode | --subject plain | --schema-version 1"),
    Example("produce avro -f string -p 0 -e", "--registry-url $REGISTRY3"),
    Example("produce avro -f string -p 0 -e -k '\"k\"'", "--key-subject plain"),
    Example("produce @ -f object -p 0 --subject two", "--message B", EMPTY),
    Example("produce @ -f object -p 0 --tombstones --key-subject two", "--key-message B", EMPTY),
    Example("consume t --until end", "consume t => consume --topic u | --from 1 | --until end => --until 1 | --last 1"
            f" | --max-messages 1 | --where value=2 | --latest | {COLUMNS}"),
    Example("consume t --until end --keys", "--separator ,"),
    Example("consume @ --until 1 --offsets -p 0", "-p 0 => --partition 1", FILLED),
    Example("consume t --timeout 100ms", "--timeout 100ms => --from-beginning -n 1"),
    Example("consume t --last 1", "--last 1 => --timeout 100ms"),
    Example("consume t -b -n 1", "--group @", GROUP),
    Example("consume encoded --until end", "--decode"),
    Example("consume encoded --until end --decode", "--registry-url $REGISTRY3"),
    Example("get t 61", f"get t => get --topic u ! | --hex | {COLUMNS}"),
    Example("get t a --keys", "--separator ,"),
    Example("get @ a", "--all-partitions", f"{EMPTY}; produce @ -f lines -K :"),
    Example("get encoded k", "--raw ! | --registry-url $REGISTRY3 !"),
    Example("keys encoded", "keys encoded => keys --topic t | --registry-url $REGISTRY3", only=".* %.*"),
    Example("groups list", "--topic encoded", only="^GROUP"),
    Example("groups seek @ --to 0", "--dry-run | --yes", GROUP),
    Example("groups seek @ --to 0 -y", "--to 0 => --to 2 | --to 0 => --shift-by 1 | --to 0 => --to-group @ | --topic u",
            GROUP),
    Example("groups delete @", "--yes", GROUP),
    Example("groups delete @ -y", "--topic t", GROUP),
    Example("configs --topic t", "--changed | --topic t => --topic compacted | --topic t => --broker 1"
            " | --topic t => --cluster | --topic t => --group g | --topic t => --quotas"),
    Example("configs --user u", "--user u => --user v | --client-id c | --default-client-id"
            " | --user u => --default-user | --user u => --ip 127.0.0.9 | --user u => --default-ip"),
    Example("acls list --principal User:@ --topic @", f"--principal User:@ => --principal User:@b | {RESOURCES}"
            " | --topic @ => --topic @b", ALL_ACLS),
    Example(f"acls add {ACL}", ACL_FLAGS),
    Example(f"acls remove {ACL} -y", f"{ACL_FLAGS} | --operation all --topic @ => --all", "; ".join([
        f"{ALL_ACLS} --principal User:@b --topic @b", f"acls add {ACL} --prefixed", f"acls add {ACL} --deny",
        f"acls add {ACL} --host 127.0.0.9", "acls add --principal User:@ --producer --consumer --topic @ --group @"])),
    Example(f"acls remove {ACL}", "--yes", f"acls add {ACL}"),
    Example("users create @", "--password secret-1 | --password-file string"),
    Example("users set @", "--password secret-1 | --password-file string"),
    Example("users delete @", "--yes", "users create @ --password secret-1"),
    Example("users delete @ -y", "--with-acls", f"users create @ --password secret-1; acls add {ACL}"),
    Example("roles create @ --preset owner --prefix @ -y", "--preset owner => --preset reader | --prefix @b"
            " | --topic @b | --group @b | --transactional-id @b"),
    Example("roles create @ --preset owner --prefix @ -y", "--extend", "roles create @ --preset reader --prefix @ -y"),
    Example("roles create @ --preset owner --prefix @", "--yes"),
    Example("roles delete @", "--yes", "roles create @ --preset owner --prefix @ -y"),
    Example("clients", "--topic u | --principal User:other | --client-id other | --host 127.0.0.9",
            only="^CLIENT ID"),
    Example("refusals", "--principal User:other | --client-id other | --topic u | --group g", only="^No matching"),
    Example("transactions", "--topic t", only="^No open"),
    Example("drain 3 --dry-run -B $B3", "--all-moves !", only="planned"),
    Example("balance --dry-run -B $B3", "--replication-factor 3 | --dry-run => --status", only=r"copies \d+|^No bal"),
    Example("balance --dry-run -B $B3 --replication-factor 3", "--all-moves", only="planned"),
    Example("balance", "--dry-run | --wait | --throttle 50MB", only="^Nothing was|is balanced|^Set the throttle"),
    Example("drain 7 --dry-run", "--remove"),
    Example("drain 1", "--dry-run ! | --throttle 50MB !", after="drain 1 --cancel", only="no longer|^Set the throttle"),
    Example("skip-damaged compacted -p 0", "skip-damaged compacted => skip-damaged --topic t | -p 0 => --partition 1"),
    Example("tier rebuild", "--yes !"),
    Example("cluster-mirrors --describe --mirror m", "--describe => --list | --mirror m => --mirror other !"
            " | --topics mirrored-1 | --exclude mirrored-1 | --partitions | --failed",
            only=r"^MIRROR |\d topics? MIRRORING|^mirrored-\d \d"),
    Example("cluster-mirrors --list --mirror m", "--list => --describe | --list => --pause | --list => --resume"
            " | --list => --recover | --list => --start --topics mirrored-1", only=r"^\w+"),
    Example("cluster-mirrors --list --mirror @", "--list => --create --mirror-config source.properties", only=r"^\w+"),
    Example("cluster-mirrors --list --mirror @", "--list => --alter --mirror-config source.properties"
            " | --list => --stop ! | --list => --delete", "cluster-mirrors create @ --mirror-config source.properties",
            only=r"^\w+"),
    Example("cluster-mirrors create @ --mirror-config source.properties", "--mirror-config source.properties"
            " => --mirror-config own.properties !"),
    Example("migrate check $B3 --topics t --rate 1MB", "--target $B ! | --rate 1MB => --rate 2MB",
            only="^Time.*|will be reduced"),
    Example("erase @ --key 61", "--hex", "produce @ -f lines -K :", only=r"\d records? removed"),
    Example("erase --list", "--list => --order 1", only="^JOB"),
    Example("erase --order 1", "--order 1 => --list | --receipt @.json", only=r"^JOB|@\.json"),
    Example("erase @ --key k --retire-keys", "--registry-url $REGISTRY3 !", "schemas register @-key int.avsc"),
    Example("erase t --key a --retire-keys", "erase t => erase --topic u ! | --key b ! | --keys-file keys ! | --yes !"),
    Example("encryption", "--timeout 1s | --receipt @ | --yes"),
    Example("encryption retire t", "retire t => retire --topic u ! | retire t => retire --deleted !"),
    Example("fault error DeleteAcls POLICY_VIOLATION", FAULT, "fault clear", only=r" (?:Delete|Produce).*"),
    Example("fault error Produce POLICY_VIOLATION --client-id none", "--topic u", "fault clear",
            only=r" (?:Delete|Produce).*"),
    Example("fault delay DeleteAcls 1", FAULT, "fault clear", only=r" (?:Delete|Produce).*"),
    Example("fault drop DeleteAcls", FAULT, "fault clear", only=r" (?:Delete|Produce).*"),
    Example("fault move-leader @", "move-leader @ => move-leader --topic @b | --partition 1 | --node 3",
            "topics --create --topic @ --replica-assignment 1:2:3,2:3:1 -B $B3; "
            "topics --create --topic @b --replica-assignment 3:1:2 -B $B3"),
    Example("restore-topic backup --topic t --as @", "--topic t => --topic u | --as @ => --as @b"
            " | --set retention.ms=-1 | --no-groups", after="configs --topic @ --changed"),
    Example("doctor", "--write", only="Produce and Fetch"),
    Example("redrive @ --to @-out", "redrive @ => redrive --topic @-out | --dry-run | --max-records 1 | --from t"
            " | --group billing | --error timeout | --max-attempts 1 | --to @-out => --to @", DEAD,
            "consume @-out --until end"),
    Example("redrive @ --to @-out", "--again | --memory @b", f"{DEAD}; redrive @ --to @-out"),
    Example("schemas list --prefix @", "--prefix @ => --prefix plain | --deleted", f"{SCHEMA}; schemas delete @ -y"),
    Example("schemas show @ 1", "--deleted | @ 1 => --id 1", f"{SCHEMA}; schemas delete @ -y"),
    Example("schemas register @ schema.txt", "--type avro"),
    Example("schemas register @ outer.avsc", "--reference Inner=inner"),
    Example("schemas register @ unordered.json", "--normalize", after="schemas show @"),
    Example("schemas check plain schema.txt", "--type avro"),
    Example("schemas check @ outer.avsc", "--reference Inner=inner"),
    Example("schemas check avro-value int.avsc", "--against 7 !"),
    Example("policies create @ --topics @ --partitions ..9", f"--topics @b | {RULES}", after="policies describe @"),
    Example("policies set @ --partitions ..9", f"--topics @b | {RULES} | --unset exclude", POLICY,
            "policies describe @"),
    Example("policies delete @", "--yes", POLICY),
    Example("schemas delete @", "--yes", SCHEMA),
    Example("schemas delete @ -y", "--permanent", SCHEMA),
    Example("schemas compatibility @", "--set NONE | --reset", f"{SCHEMA}; schemas compatibility @ --set FULL"),
    Example(f"{FORMAT} -s", "-t AAAAAAAAAAAAAAAAAAAAAQ => --cluster-id other | --release-version 4.0"
            " | --feature group.version=0", after="storage info --data-dir @",
            only=r"featureLevel=\d+|cluster.id=\w+"),
    Example(f"{FORMAT} -s", "--ignore-formatted", f"{FORMAT} -s"),
    Example(FORMAT, "--standalone | --no-initial-controllers | --initial-controllers 1@$B:AAAAAAAAAAAAAAAAAAAAAg"),
    Example("storage version-mapping", "--release-version 4.0"),
    Example("storage feature-dependencies -f group.version=1", "--feature transaction.version=2"),
    Example("dump backup", "--topic t | --partition 1 | --offsets 9.. | --records | --metadata"),
    Example("recover --data-dir @", "--dry-run | --yes", "restore backup @", only="^Are all|^1. Start"),
    Example("recover --data-dir @ --dry-run", "--alone | --rejoin !", "restore backup @", only="will become.*"),
]

# Flags that need a costly state or a test of their own, and the test that asserts their effect.
ELSEWHERE = {
    "consume --isolation-level": "services/commands/test_records.py",
    "consume --csv --columns --proto --subject --schema-version --message": "services/serialization/test_reading.py",
    "consume --key-proto --key-subject --key-message": "services/serialization/test_reading.py",
    "get --proto --subject --schema-version --message": "services/serialization/test_reading.py",
    "get --key-proto --key-subject --key-message": "services/serialization/test_reading.py",
    "consume --follow": "services/commands/test_flags.py",
    "apply --dry-run --prune --delete-records --exclude --skip --allow-lockout --yes --registry-url":
        "operations/apply/test_apply.py",
    "export-config --exclude --skip --registry-url": "operations/apply/test_apply.py",
    "start --apply": "operations/apply/test_clusters.py",
    "produce --delay": "queues/test_delays.py",
    "status --history": "services/commands/test_flags.py",
    "storage format --add-scram": "operations/monitoring/test_refusals.py",
    "backup --copy": "services/commands/test_flags.py",
    "transactions abort --producer-id --yes": "services/commands/test_status.py",
    **{f"connect {verb} --cluster": "connect/test_mock_workers.py"
       for verb in ("list", "describe", "pause", "resume", "restart")},
    "connect restart --failed --task": "connect/test_real_worker.py",
    "drain --wait --cancel": "services/commands/test_balancing.py",
    "balance --cancel": "services/commands/test_balancing.py",
    "skip-damaged --force": "storage/sick-disks/test_damage.py",
    "upgrade finalize --dry-run": "operations/feature-gate/test_versions.py",
    "cluster-mirrors --force": "migration/mirroring/test_cutover.py",
    "cluster-mirrors --failback --save --timeout": "migration/mirroring/test_standby.py",
    "migrate compare --groups --no-groups --while-mirroring --after-stop --max-differences":
        "migration/migrate/test_compare.py",
    "migrate compare --no-acls": "migration/migrate/test_check.py",
    "erase --retire-keys --timeout": "storage/restoring/test_restoring.py",
    "encryption rotate --topic": "storage/erasure/test_kills.py",
    "encryption rotate-root --restarted": "storage/erasure/test_syncs.py",
    "restore --allow-damage": "storage/sick-disks/test_backups.py",
    "restore-topic --key-ring": "storage/encryption/test_operator.py",
    "export --key-ring": "storage/encryption/test_operator.py",
    "verify --key-ring --without-keys": "storage/encryption/test_operator.py",
    "dump --key-ring": "storage/encryption/test_operator.py",
    "verify --receipt --ignore-object-versions": "storage/erasure/test_proofs.py",
    "restore-cluster --brokers --skip-topic --dry-run --yes": "storage/restoring/test_restoring.py",
    "restore-cluster --list --restore-point": "storage/tiering/test_history.py",
    "dev --nodes --seed --advertise --bind": "services/dev/test_daily_use.py",
    "dev --demo": "services/dev/test_demo.py",
    "topics create --yes": "services/commands/test_warnings.py",
    "topics alter --yes": "services/commands/test_warnings.py",
    "configs set --yes": "services/commands/test_warnings.py",
    "configs delete --yes": "services/commands/test_warnings.py",
    "dev --free-ports --port --exit-with-parent": "services/dev/test_dev.py",
    "restore-cluster --cluster-id --generation": "storage/restoring/test_restoring.py",
    "fault stop-node --abrupt": "services/dev/test_daily_use.py",
    "schemas check --normalize": "services/commands/test_flags.py",
    "redrive --rate": "services/commands/test_flags.py",
}

# Command lines, and the flags that have no effect on them.
FILTERS = ("--under-replicated-partitions | --unavailable-partitions | --under-min-isr-partitions"
           " | --at-min-isr-partitions | --topics-with-overrides")
OF_CREATE = "--replication-factor 1 | --config retention.ms=1 | --if-not-exists"
OF_SIZE = "--partitions 2 | --replica-assignment 1"
IGNORED = [
    Example("balance --dry-run", "--wait", only="^Nothing was"),
    Example("balance --status --json -B $B3", "--all-moves", only="^No bal"),
    Example("drain 7 --remove --dry-run", "--wait"),
    Example("drain 3 --dry-run --json -B $B3", "--all-moves", only="single"),
    Example("cluster-mirrors describe m --failed", "--partitions", only="^mirrored.*"),
    Example("cluster-mirrors describe m --json", "--partitions", only='"partitions"'),
    Example("configs --quotas", "--changed"),
    Example("configs describe --user u", "--changed"),
    Example("consume t --until end --json", COLUMNS),
    Example("consume t -b -n 1", "--separator , | --follow"),
    Example("get t a --json", COLUMNS),
    Example("get t a", "--separator ,"),
    Example("dump backup --metadata", "--topic t | --partition 1 | --offsets 9.. | --records | --key-ring keys"),
    Example("produce small -f keys -k k", "--ignore-partitions"),
    Example("produce small -f keys", "--partitioner crc32"),
    Example("produce @ -f placed.jsonl --json -p 1", "--ignore-partitions", EMPTY, READ),
    Example("produce avro -f object --tombstones --key-subject two --key-message A",
            "--subject plain | --schema-version 1 | --message B"),
    Example("redrive @ --dry-run", "--rate 1", DEAD),
    Example("restore-cluster --list -o ottla.tier.url=file://$WORK/bucket", "--brokers 1 | --generation 1"
            " | --skip-topic t"),
    Example("restore-topic backup --topic u --as @", "--key-ring keys"),
    Example("topics --list --topic t", f"{OF_CREATE} | {OF_SIZE} | --if-exists | {FILTERS}"),
    Example("topics --describe", "--if-exists", only="^Topic: t\t"),
    Example("topics --create --topic @", "--if-exists | --exclude-internal"),
    Example("topics --alter --topic @ --partitions 9", OF_CREATE, EMPTY, "topics --describe --topic @"),
    Example("verify backup", "--key-ring keys | --without-keys"),
    Example("verify backup --without-keys", "--ignore-object-versions"),
]

DEAD_LETTERS = [{"topic": "t", "group": "billing", "message": "timeout"}, {"topic": "u", "group": "b", "message": "c"}]
FILES = {
    "lines": "a:1\nb:2 \n", "keys": "b\n", "long": "x" * 5000, "string": '"text"\n', "object": "{}\n",
    "placed.jsonl": '{"key": "a", "value": "1", "partition": 0}\n',
    "dead.jsonl": "".join(json.dumps({"value": it["topic"], "headers": {
        **{f"__dlq.errors.{name}": value for name, value in {**it, "partition": "0", "offset": "0"}.items()},
        "ottla.redrive.attempts": str(attempts)}}) + "\n" for attempts, it in enumerate(DEAD_LETTERS)),
    "string.avsc": '"string"', "schema.txt": '"string"', "int.avsc": '"int"', "union.avsc": '["string", "int"]',
    "inner.avsc": '{"type": "fixed", "name": "Inner", "size": 1}', "outer.avsc": '{"type": "array", "items": "Inner"}',
    "unordered.json": '{"type": "object", "title": "t", "description": "d"}',
    "two.proto": 'syntax = "proto3"; message A {} message B {}',
}
SETUP = (
    "topics create t u; produce t -f lines -K : -H h=1; produce t -f keys -k 61; produce t -f keys -k 61; "
    "produce u -f lines; topics create compacted -p 2 -c cleanup.policy=compact; topics create avro encoded; "
    "schemas register plain string.avsc; schemas register avro-value string.avsc; "
    "schemas register avro-value union.avsc; schemas register inner inner.avsc; schemas register two two.proto; "
    "schemas register encoded-key string.avsc; schemas register encoded-value string.avsc; "
    "produce encoded -f string -k '\"k\"' -e; groups seek g --topic t --to 1 -y; backup backup --data-dir $DATA; "
    "schemas register other int.avsc --url $REGISTRY3; schemas register avro-value string.avsc --url $REGISTRY3; "
    "topics create t -r 3 -B $B3; topics create single -p 40 -r 1 -B $B3; topics create mirrored-1 mirrored-2 -B $B3; "
    "cluster-mirrors create m --mirror-config source.properties; cluster-mirrors start m --topics mirrored-.*; "
    "topics create small -c max.message.bytes=100; erase small --key none"
)
