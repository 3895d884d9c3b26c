#!/usr/bin/env bash
# Starts the node of a pod. All pods of a StatefulSet have one template, so what depends on the ordinal is found here:
# the id, the roles, and the address for clients outside. The settings read these variables.
set -euo pipefail
# shellcheck source=passwords.sh
source /etc/ottla/passwords.sh

export NODE_ID=${POD_NAME##*-}
settings=/etc/ottla/broker.properties
if ((NODE_ID < VOTERS_BELOW)); then settings=/etc/ottla/controller.properties; fi

if [ -n "${EXTERNAL_HOST:-}" ]; then
  [[ $NODE_IP != *:* ]] || NODE_IP=[$NODE_IP]
  host=${EXTERNAL_HOST//'{id}'/$NODE_ID}
  export EXTERNAL_ADDRESS=${host//'{nodeIP}'/$NODE_IP}:$((${EXTERNAL_PORT:?} + EXTERNAL_PORT_STEP * NODE_ID))
fi

if [[ -v ZONE && -z $ZONE ]]; then
  die "zones.enabled is set, but this pod has no topology.kubernetes.io/zone label." \
    "Kubernetes 1.35 and later copy it from the pod's Kubernetes node."
fi

exec ottla start --config "$settings"
