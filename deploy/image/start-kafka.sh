#!/bin/bash
# The start script of wurstmeister's image. The output of a variable NAME_COMMAND replaces
# _{NAME_COMMAND} in the listeners.
set -euo pipefail
for command in HOSTNAME_COMMAND PORT_COMMAND; do
    [ -n "${!command:-}" ] || continue
    value=$(bash -c "${!command}")
    for variable in KAFKA_LISTENERS KAFKA_ADVERTISED_LISTENERS; do
        if [ -n "${!variable:-}" ]; then export "$variable=${!variable//"_{$command}"/$value}"; fi
    done
    if [ $command = HOSTNAME_COMMAND ]; then
        export KAFKA_ADVERTISED_HOST_NAME=${KAFKA_ADVERTISED_HOST_NAME:-$value}
    fi
done
exec /usr/bin/ottla server
