#!/usr/bin/env bash
# What vm_root runs under Debian's kernel: writable roots and their layers, and a sandbox's working directory.
#
#     tests/vm/root.sh BUILD
set -euo pipefail
modprobe loop
# The machine's root is an overlay, which has no ID-mapped mounts.
TMPDIR=$(mktemp -d)
export TMPDIR
mke2fs -q -t ext4 "$TMPDIR.img" 512M
mount -o loop "$TMPDIR.img" "$TMPDIR"
chmod 1777 "$TMPDIR"
failed=0
for test in cell_root_test cell_workdir_test snapshot_layer_test; do
    echo "== $test"
    "$1/tests/$test" || failed=1
done
exit "$failed"
