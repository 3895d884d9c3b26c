"""Values that are not installed: the API server judges what the chart makes of them, or the chart refuses them."""

import json
from collections.abc import Callable
from pathlib import Path

from control_plane import Object
from release import CHART, NAME, Release, succeeded

ONE = {"replicas": 1, "controllers": {"count": 1}}
ISSUER = {"enabled": True, "certManager": {"issuerRef": {"name": "authority"}}}
MONITORING = {part: {"enabled": True} for part in ("podMonitor", "rules", "dashboard")}
# Values, and something that must come of them.
FORMS: list[tuple[Object, str]] = [
    ({}, "statefulset.apps/ottla"),
    (ONE, "statefulset.apps/ottla"),
    ({"replicas": 7, "controllers": {"count": 5}, "onePodPerMachine": True}, "statefulset.apps/ottla"),
    ({"controllers": {"separate": True}, "zones": {"enabled": True}}, "statefulset.apps/ottla-controller"),
    ({"zones": {"enabled": True}, "restProxy": {"enabled": True}}, "service/ottla-rest"),
    ({"tls": {"enabled": True, "existingSecret": "certificate", "clientAuth": True}}, "statefulset.apps/ottla"),
    ({"tls": ISSUER, "external": {"enabled": True, "host": "k-{id}.example.com"}}, "certificate.cert-manager.io/ottla"),
    ({"sasl": {"enabled": True, "nodePassword": "n", "users": [{"name": "a", "password": "b"}]}},
     "secret/ottla-passwords"),
    ({"sasl": {"enabled": True, "existingSecret": "passwords", "users": [{"name": "a"}],
               "mechanisms": ["PLAIN", "SCRAM-SHA-256"]}, "acls": {"enabled": True, "superUsers": ["a"]}},
     "job.batch/ottla-users"),
    ({"external": {"enabled": True, "host": "k-{id}.example.com", "externalTrafficPolicy": "Local",
                   "annotations": {"example.com/name": "k-{id}"}, "loadBalancerSourceRanges": ["192.0.2.0/24"]}},
     "service/ottla-2-external"),
    ({"external": {"enabled": True, "type": "NodePort", "host": "{nodeIP}"}}, "service/ottla-2-external"),
    ({**ONE, "external": {"enabled": True, "type": "ClusterIP", "host": "localhost"}}, "service/ottla-0-external"),
    ({"monitoring": MONITORING}, "prometheusrule.monitoring.coreos.com/ottla"),
    ({"console": {"enabled": False}, "registry": {"enabled": False}, "networkPolicy": {"enabled": False},
      "balancing": {"enabled": False}, "hooks": {"drain": False}}, "statefulset.apps/ottla"),
    ({"podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None}}, "statefulset.apps/ottla"),
    ({"fullnameOverride": "k" * 40, "controllers": {"separate": True}}, f"statefulset.apps/{'k' * 40}-controller"),
    ({"image": {"repository": "example.com/ottla", "tag": "1", "pullSecrets": ["pull"]},
      "persistence": {"size": "1Ti", "storageClass": "fast"}, "nodeSelector": {"disk": "fast"},
      "tolerations": [{"operator": "Exists"}], "podLabels": {"team": "a"}, "podAnnotations": {"a": "1"},
      "extraEnv": [{"name": "A", "value": "1"}], "extraVolumes": [{"name": "more", "emptyDir": {}}],
      "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}], "config": {"log.retention.bytes": 10**12},
      "networkPolicy": {"clients": [{"namespaceSelector": {"matchLabels": {"team": "a"}}}]}}, "statefulset.apps/ottla"),
]
# Values, and the words by which the refusal must name what is wrong.
MISTAKES: list[tuple[Object, str]] = [
    ({"replicaCount": 5}, "replicaCount"),
    ({"replicas": 0}, "/replicas"),
    ({"replicas": "three"}, "/replicas"),
    ({"controllers": {"count": 2}}, "/controllers/count"),
    ({"persistence": {"size": "20GB"}}, "/persistence/size"),
    ({"tls": {"enable": True}}, "'enable'"),
    ({"sasl": {"mechanisms": ["GSSAPI"]}}, "/sasl/mechanisms"),
    ({"external": {"type": "Ingress"}}, "/external/type"),
    ({"replicas": 2}, "less than controllers.count"),
    ({"replicationFactor": 4}, "less than replicationFactor"),
    ({"tls": {"enabled": True}}, "tls.existingSecret"),
    ({"sasl": {"enabled": True}}, "sasl.nodePassword"),
    ({"acls": {"enabled": True}}, "sasl.enabled"),
    ({"external": {"enabled": True, "host": "kafka.example.com"}}, "must contain {id}"),
    ({"config": {"node.id": 7}}, "config sets node.id"),
]
# The kinds of cert-manager and of the Prometheus Operator. The server takes any content of these.
FOREIGN_KINDS = {"Certificate": "cert-manager.io", "PodMonitor": "monitoring.coreos.com",
                 "PrometheusRule": "monitoring.coreos.com"}


def test_forms_of_values(work: Path) -> None:
    """The server accepts every object, hooks too, without an unknown field and at the level "restricted"."""
    release = Release(work)
    release.kubectl("create", "--filename=-", given="".join(json.dumps(definition(kind)) for kind in FOREIGN_KINDS))
    release.kubectl("wait", "--for=condition=Established", "customresourcedefinitions", "--all")
    for values, made in FORMS:
        assert f"{made} created" in dry_run(release, values), f"{values} makes no {made}"
    lax = {"securityContext": {"allowPrivilegeEscalation": True}}
    assert_warns(lambda: dry_run(release, lax))
    assert_warns(lambda: release.helm("install", NAME, CHART, values=lax))
    release.uninstall()


def test_bad_values(work: Path) -> None:
    release = Release(work)
    for values, words in MISTAKES:
        done = release.helm("install", NAME, CHART, values=values)
        assert done.returncode != 0 and words in done.stderr, f"{values}: {done.stderr}"
    assert not release.kubectl("get", "all,configmaps,secrets", "--output=name")


def assert_warns(command: Callable[[], object]) -> None:
    """The other cases rely on it that a pod below the security level fails a command."""
    try:
        command()
    except AssertionError as warning:
        assert "would violate PodSecurity" in str(warning), warning
    else:
        raise AssertionError("a pod below the security level goes unnoticed")


def dry_run(release: Release, values: Object) -> str:
    objects = succeeded(release.helm("template", NAME, CHART, values=values))
    return release.kubectl("create", "--dry-run=server", "--validate=strict", "--filename=-", given=objects)


def definition(kind: str) -> Object:
    plural, group = f"{kind.lower()}s", FOREIGN_KINDS[kind]
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": anything}]}}
