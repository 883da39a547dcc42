#!/bin/sh
# Runs consecutive seeds of a scenario, and prints the command, so that a failure can be repeated.
#   seeds.sh SKEP-SIM SCENARIO FIRST COUNT [OPTION...]
# FIRST is a number, or `new`: then it is SKEP_NEW_SEED, which tests/run.sh sets, or else a random number.
set -eu
first=$3
if [ "$first" = new ]; then
    first=${SKEP_NEW_SEED:-$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')}
fi
program=$1 scenario=$2 count=$4
shift 4
set -- --scenario "$scenario" --seed "$first" --count "$count" "$@"
echo "$(basename "$program") $*"
exec "$program" "$@" --jobs 2
