#!/usr/bin/env bash
# Runs after an install, an upgrade or a rollback, and gives each user in its arguments the SCRAM password that the
# Secret has. SCRAM's users are in the cluster's metadata, so no node restarts for them.
set -euo pipefail
# shellcheck source=passwords.sh
source /etc/ottla/passwords.sh

for user in "$@"; do
  password_of "$user" >/run/ottla/password
  until ottla users set "$user" --password-file /run/ottla/password; do
    ((SECONDS < 900)) || die "The password of $user (sasl.users) could not be set for 15 minutes."
    sleep 2
  done
done
