# shellcheck shell=bash
# An arm64 skep deploys to a cluster of this x86-64 machine. Only that program is emulated. Needs build/release.
cross_build skep
cmake --build build/release --target {agent,cli,scheduler}/all
env -C tests/integration/e2e PYTHONPATH="$PWD/tests/lib:$PWD/tests/arm64" SKEP_BIN="$PWD/build/release/bin" \
    SKEP_EXAMPLES="$PWD/build/release/examples" SKEP_ARM64="$PWD/build/arm64/bin/skep" \
    "$PWD/tests/lib/own_network.sh" /usr/bin/python3 -B -m unittest -v other_laptop_test
