#!/usr/bin/env bash
# What vm_root runs under Debian's kernel: writable roots and their layers, a sandbox's working directory, and a cell's /proc.
#
#     tests/vm/root.sh BUILD
set -euo pipefail
modprobe loop
failed=0
for test in cell_root_test cell_workdir_test snapshot_layer_test cell_kernel_files_test; do
    echo "== $test"
    "$1/tests/$test" || failed=1
done
exit "$failed"
