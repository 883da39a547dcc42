# shellcheck shell=bash
# The smoke test passes with pages of 16 KiB, on the processor of Graviton 2.
cross_build_product
SKEP_VM_CPU=neoverse-n1 emulate_e2e --16k smoke_test
