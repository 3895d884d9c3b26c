#!/usr/bin/env bash
# Uses an installed program from kcat and curl: a record, a schema, and a record in spite of a fault.
#   example.sh COMMAND...   the command that starts the program
set -euo pipefail

exec 3< <(exec "$@" dev orders --free-ports --json)
broker=$!
read -r -t 60 -u 3 addresses
address() { sed -E "s/.*\"$1\":\"([^\"]*)\".*/\1/" <<<"$addresses"; }
post() { curl -sSf -H 'Content-Type: application/json' -d "$2" "$1"; }
produce() { kcat -P -b "$(address bootstrap_servers)" -t orders <<<"$1"; }
expect() { [[ $1 = *"$2"* ]] || { echo "expected $2 in: $1" >&2; exit 1; }; }

produce first
post "$(address registry_url)/subjects/orders-value/versions" '{"schema": "\"string\""}'
expect "$(curl -sSf "$(address registry_url)/subjects")" '["orders-value"]'

post "$(address faults_url)/faults/error" '{"api": "Produce", "error": "NOT_LEADER_OR_FOLLOWER", "count": 2}'
produce second
expect "$(curl -sSf "$(address faults_url)/faults")" '"hits":2'
expect "[$(kcat -C -b "$(address bootstrap_servers)" -t orders -e -q | paste -s -d ,)]" '[first,second]'

kill "$broker"
wait "$broker"
[ ! -e "$(address data_dir)" ]
