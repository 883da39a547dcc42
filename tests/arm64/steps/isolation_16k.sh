# shellcheck shell=bash
# The isolation checks hold with pages of 16 KiB.
cross_build_product
cross_build without
SKEP_VM_CPU=neoverse-n1 emulate_e2e --16k isolation_checks_test
