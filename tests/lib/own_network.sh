#!/usr/bin/env bash
# Runs a command in a network namespace with loopback alone, so that no packet of a test leaves the machine.
# Without the right to make one, it runs the command as it is.
set -euo pipefail
unshare --net true 2>/dev/null || exec "$@"
# shellcheck disable=SC2016
exec unshare --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
