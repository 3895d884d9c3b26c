"""Values of sasl.kerberos.principal.to.local.rules, and the user that each gives to a principal in Kafka 4.4."""

from kdc import REALM

OTHER = "OTHER.TEST"
# Each value gets a listener of its own. `None` means that the principal is rejected.
RULES: dict[str, dict[str, str | None]] = {
    "DEFAULT": {
        f"alice@{REALM}": "alice",
        f"Alice.B-c_1@{REALM}": "Alice.B-c_1",
        f"app/host.example@{REALM}": "app",
        f"HOST$@{REALM}": "HOST$",
        f"alice@{OTHER}": None,
        f"alice@{REALM.lower()}": None,
        f"a/b/c@{REALM}": None,
    },
    r"RULE:[1:$1@$0](.*@OTHER\.TEST)s/@.*//,DEFAULT": {
        f"bob@{OTHER}": "bob",
        f"bob@{REALM}": "bob",
        "bob@OTHERxTEST": None,
        f"bob@{OTHER}.EXAMPLE": None,
        f"bob/host@{OTHER}": None,
    },
    "RULE:[1:$1]/L,RULE:[2:$1]/U": {
        f"ALICE@{OTHER}": "alice",
        f"app/host@{OTHER}": "APP",
    },
    "RULE:[1:$1@$0](.*@OTHER.TEST)s/@.*///L,RULE:[2:$1@$0](.*@OTHER.TEST)s/@.*//U": {
        f"Carol@{OTHER}": "carol",
        f"Carol/host@{OTHER}": "CAROL",
        f"Carol@{REALM}": None,
    },
    "RULE:[1:$1]s/a/x/,RULE:[2:$1-$2]s/a/x/g": {
        f"banana@{REALM}": "bxnana",
        f"banana/papaya@{REALM}": "bxnxnx-pxpxyx",
        f"kiwi@{REALM}": "kiwi",
    },
    "RULE:[2:$1](kafka|zookeeper)s/.*/broker/,RULE:[2:$2.$1](web.*),RULE:[1:$1](ali)": {
        f"kafka/host@{REALM}": "broker",
        f"app/web1@{REALM}": "web1.app",
        f"kafka2/host@{REALM}": None,
        f"ali@{REALM}": "ali",
        f"alice@{REALM}": None,
    },
    r"RULE:[1:$1](svc-.*)s/svc-(\w+)-(\d+)/$2_$1/,RULE:[1:$1]s/(?i)^ADMIN$/nobody/": {
        f"svc-pay-12@{REALM}": "12_pay",
        f"svc-pay@{REALM}": "svc-pay",
        f"admin@{OTHER}": "nobody",
    },
    # A result with @ or / is an error, and the later rules are not tried.
    "RULE:[1:$1@$0],RULE:[2:$1/$2],DEFAULT": {
        f"alice@{REALM}": None,
        f"app/host@{REALM}": None,
    },
    "DEFAULT,RULE:[1:$0_$1]/L": {
        f"Alice@{REALM}": "Alice",
        f"Alice@{OTHER}": "other.test_alice",
    },
    "RULE:[1:$2],RULE:[3:$1],DEFAULT": {
        f"alice@{REALM}": None,
        f"app/host@{REALM}": "app",
        f"a/b/c@{REALM}": None,
    },
    # With /g, the pattern also matches the empty string at the end.
    "RULE:[1:$1]s/.*/x/g,RULE:[2:guest]": {
        f"alice@{REALM}": "xx",
        f"app/host@{OTHER}": "guest",
    },
    r"RULE:[1:$1](.*\$)s/\$$//L,RULE:[2:$1]s/^/\$/": {
        f"HOST$@{OTHER}": "host",
        f"app/host@{OTHER}": "$app",
    },
}
LISTENERS = {rules: f"RULES{number}" for number, rules in enumerate(RULES)}
