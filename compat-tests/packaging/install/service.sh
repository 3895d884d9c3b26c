#!/usr/bin/env bash
# Tests the installed Debian package: it serves a client, and its data survives an upgrade, a removal and a purge.
# It runs as root in a system that is thrown away, with port 9092 for itself. No service manager runs there: the program
# is started as the service file says, which systemd-analyze checks.
#   service.sh PACKAGE.deb
set -euo pipefail

package=$1
service=/usr/lib/systemd/system/ottla.service

step() { printf '%s\n' "$*"; }
wanted() { sed -n "s/^$1=//p" $service; }

start() {
  local command
  read -ra command <<<"$(wanted ExecStart)"
  : >/tmp/ottla.log
  runuser -u "$(wanted User)" -- "${command[@]}" >/tmp/ottla.log 2>&1 &
  broker=$!
  timeout 60 grep -qm1 'Kafka Server started' <(tail -n +1 -f --pid="$broker" /tmp/ottla.log) || {
    cat /tmp/ottla.log >&2
    exit 1
  }
}
stop() {
  kill "$(pidof ottla)"
  wait "$broker"
}
read_all() { kcat -C -b localhost:9092 -t greetings -e -q; }
settings_are_closed() { [ "$(stat -c '%U:%G %a' /etc/ottla/server.properties)" = "root:ottla 640" ]; }

step "install"
settings_are_closed
systemd-analyze verify $service
start
step "write and read a record"
echo hello | kcat -P -b localhost:9092 -t greetings
[ "$(read_all)" = hello ]
stop

step "upgrade, with changed settings"
echo '# changed' >>/etc/ottla/server.properties
dpkg -i "$package" >/dev/null
grep -q '# changed' /etc/ottla/server.properties
settings_are_closed

step "remove: settings and data stay, and serve the next installation"
dpkg -r ottla >/dev/null
[ ! -e /usr/bin/ottla ]
dpkg -i "$package" >/dev/null
start
[ "$(read_all)" = hello ]
stop

step "purge: nothing stays but the user and the data, and that is said"
said=$(dpkg -P ottla)
[[ $said = *"/var/lib/ottla is kept"* ]]
[ -s /var/lib/ottla/meta.properties ]
for path in /usr/bin/ottla /etc/ottla $service; do
  [ ! -e "$path" ] || { echo "$path is still there" >&2; exit 1; }
done
echo "passed"
