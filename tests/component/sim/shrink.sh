#!/bin/sh
# Checks that --shrink keeps only the feature that a deliberate bug needs, and prints a command that fails.
#   shrink.sh SKEP-SIM
set -eu
last=$("$1" --seed 1 --without all --with restarts,payloads --bug restart-lost --shrink | tail -n 1)
echo "$last"
test "$last" = "still fails: skep-sim --seed 1 --without all --with restarts --bug restart-lost"
"$1" --seed 1 --without all --with restarts --bug restart-lost | grep '^seed 1 features restarts hash .* FAILED: '
"$1" --seed 1 --without all --shrink | grep 'nothing to shrink'
