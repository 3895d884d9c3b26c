#!/usr/bin/env bash
# Runs before an upgrade or a rollback. It drains and removes the nodes whose pods will go, and refuses a change
# that would split the cluster. If no pod goes, it does not connect to the cluster, which may be down.
#
# The variables have the values to come. /etc/ottla is still the ConfigMap of the release that runs, so the hook needs
# neither rights on the Kubernetes API nor Helm's `lookup`, which finds nothing under Argo CD and is old in a rollback.
set -euo pipefail

refuse() { printf 'Refused: %s\n' "$*" >&2; exit 1; }
running() { cat "/etc/ottla/$1"; }

# Argo CD runs this hook before the first install, too.
[ -e /etc/ottla/replicas ] || { echo "Nothing is installed yet."; exit 0; }

[ "$(running controllers.separate)" = "$SEPARATE" ] ||
  refuse "controllers.separate cannot be changed: the new controllers would not have the cluster metadata."
[ "$(running protocol)" = "$PROTOCOL" ] ||
  refuse "tls.enabled, tls.clientAuth and sasl.enabled would change $(running protocol) to $PROTOCOL, so restarted" \
    "nodes could not connect to the others. Uninstall the release and reinstall it with the new values. Data is kept."
if ((VOTERS < $(running controllers.count))) && [[ $SEPARATE = false && $REPLICAS != "$VOTERS" ]]; then
  refuse "controllers.count can be lowered from $(running controllers.count) to $VOTERS only together with" \
    "replicas=$VOTERS: a voter is removed together with its broker."
fi

# DNS also knows the pods that `kubectl scale` has added.
leaving=()
for ((id = REPLICAS; id < 1000; id++)); do
  ((id < $(running replicas))) || getent hosts "${BROKER_HOST//'{id}'/$id}." >/dev/null || break
  leaving+=("$id")
done
if [ "$SEPARATE" = true ]; then
  for ((id = VOTERS; id < $(running controllers.count); id++)); do leaving+=("$((1000 + id))"); done
fi
[ ${#leaving[@]} -gt 0 ] || { echo "No nodes to remove."; exit 0; }

# shellcheck source=passwords.sh
source /etc/ottla/passwords.sh
ottla drain "${leaving[@]}" --remove --dry-run ||
  refuse "replicas=$REPLICAS and controllers.count=$VOTERS would stop nodes that cannot be drained now:" \
    "${leaving[*]}. Nothing was changed."
exec ottla drain "${leaving[@]}" --remove
