#!/usr/bin/env bash
# Kafka's tool of this name, without Java: `ottla kafka-get-offsets --help`.
set -euo pipefail
exec "${OTTLA_BIN:-$(command -v ottla || echo "$(dirname "$(readlink -f "$0")")/ottla")}" kafka-get-offsets "$@"
