#!/usr/bin/env bash
# Runs after an install, an upgrade or a rollback, and gives each user in its arguments the SCRAM password that the
# Secret has. SCRAM's users are in the cluster's metadata, so no node restarts for them.
set -euo pipefail
# shellcheck source=passwords.sh
source /etc/ottla/passwords.sh

for user in "$@"; do
  password_of "$user" >/run/ottla/password
  until ottla users set "$user" --password-file /run/ottla/password; do
    ((SECONDS < 900)) || die "Timed out after 15 minutes setting the password for $user (sasl.users)."
    sleep 2
  done
done
