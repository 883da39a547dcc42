# shellcheck shell=bash
# The isolation checks hold on a processor with a 32-bit mode.
cross_build_product
cross_build without
emulate_e2e isolation_checks_test
