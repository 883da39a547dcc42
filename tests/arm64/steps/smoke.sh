# shellcheck shell=bash
# The smoke test passes on a processor with pointer authentication and SVE.
cross_build_product
emulate_e2e smoke_test
