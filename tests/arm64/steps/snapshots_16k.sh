# shellcheck shell=bash
# The same programs freeze and restore processes with pages of 16 KiB and 47 address bits, on the processor of Graviton 2.
SKEP_VM_CPU=neoverse-n1 emulate_snapshot_tests --16k state cell engine store
