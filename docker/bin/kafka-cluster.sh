#!/usr/bin/env bash
# Kafka's tool of this name, as far as health checks call it: kafka-cluster.sh cluster-id --bootstrap-server HOST:PORT
set -euo pipefail
if [ "${1:-}" != cluster-id ]; then
  echo "kafka-cluster.sh ${1:-}: only cluster-id is supported without Java" >&2
  exit 1
fi
# Kafka's tool also takes the client settings as --config or -c.
arguments=()
for argument in "$@"; do
  case $argument in
    -c | --config) argument=--command-config ;;
    --config=*) argument=--command-config=${argument#*=} ;;
  esac
  arguments+=("$argument")
done
exec "${OTTLA_BIN:-$(command -v ottla || echo "$(dirname "$(readlink -f "$0")")/ottla")}" "${arguments[@]}"
