# shellcheck shell=bash
# The tests of memory snapshots pass on a processor with pointer authentication and SVE.
emulate_snapshot_tests state address_space arm64 cell engine clones frozen key node programs store
