#!/bin/sh
# Runs each seed of found_seeds.txt, and prints its command, so that a failure can be repeated.
#   found_seeds.sh SKEP-SIM
set -eu
grep '^--' "$(dirname "$0")/found_seeds.txt" | xargs --verbose --max-lines=1 --max-procs=2 "$1"
