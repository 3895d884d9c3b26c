# Writes the passwords of the mounted Secret as JAAS quotes them, into files that the settings name. Every pod sources
# it first. A template cannot do this, because it does not see a Secret that exists already.
# shellcheck shell=bash

passwords=/etc/ottla-passwords

die() { printf '%s\n' "$*" >&2; exit 1; }

# Prints the password of a user, without the line end that an editor or `echo` has left behind it.
password_of() {
  local password=
  [ ! -e "$passwords/$1" ] || password=$(<"$passwords/$1")
  password=${password%$'\r'}
  [[ -n $password && $password != *[$'\r\n']* ]] ||
    die "The password Secret (sasl.existingSecret) must have a key $1 with a single-line value."
  printf '%s' "$password"
}

quoted_password_of() {
  local password
  password=$(password_of "$1") || exit 1
  password=${password//\\/\\\\}
  printf '"%s"' "${password//\"/\\\"}"
}

if [ -d "$passwords" ]; then
  quoted_password_of ottla-node >/run/ottla/node-password
  for user in ${PLAIN_USERS:-}; do
    printf ' "user_%s"=' "$user"
    quoted_password_of "$user"
  done >/run/ottla/plain-users
fi
