#!/bin/sh
# Runs consecutive seeds of a scenario, and prints the command, so that a failure can be repeated.
#   seeds.sh SKEP-SIM SCENARIO FIRST COUNT
# FIRST is a number, or `new`: then it is SKEP_NEW_SEED, which tests/run.sh sets, or else a random number.
set -eu
first=$3
if [ "$first" = new ]; then
    first=${SKEP_NEW_SEED:-$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')}
fi
echo "$(basename "$1") --scenario $2 --seed $first --count $4"
exec "$1" --scenario "$2" --seed "$first" --count "$4" --jobs 2
