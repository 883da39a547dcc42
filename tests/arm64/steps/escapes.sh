# shellcheck shell=bash
# No attempt gets out of a cell. The default processor has SVE and a 32-bit mode.
cross_build cell_escape_test
emulate tests/lib/own_network.sh build/arm64/tests/cell_escape_test
