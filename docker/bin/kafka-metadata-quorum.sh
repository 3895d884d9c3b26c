#!/usr/bin/env bash
# Kafka's tool of this name, without Java: `ottla kafka-metadata-quorum --help`.
set -euo pipefail
exec "${OTTLA_BIN:-$(command -v ottla || echo "$(dirname "$(readlink -f "$0")")/ottla")}" kafka-metadata-quorum "$@"
