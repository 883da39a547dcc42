# shellcheck shell=bash
# No attempt gets out of gVisor. Debian's runsc needs pages of 4 KiB.
cross_build gvisor_escape_test
emulate build/arm64/tests/gvisor_escape_test
