#!/usr/bin/env bash
# Kafka's tool of this name, without Java: `ottla topics --help`.
set -euo pipefail
ottla=${OTTLA_BIN:-$(command -v ottla || echo "$(dirname "$(readlink -f "$0")")/ottla")}
[[ ${OTTLA_IN_CONTAINER:-} = true && " $* " = *"-create "* ]] || exec "$ottla" topics "$@"

# Init containers wait for one broker, and rely on the others registering while a JVM starts.
while true; do
  code=0
  output=$("$ottla" topics "$@") || code=$?
  [[ $code != 0 && $output = *"cannot be reached because only"* && $SECONDS -lt 10 ]] || break
  sleep 0.2
done
[ -z "$output" ] || echo "$output"
exit "$code"
