#!/usr/bin/env bash
# Runs test programs of memory snapshots inside the emulated machine, and fails if any of them fails.
#
#     tests/arm64/snapshots.sh NAME...    runs build/arm64/tests/snapshot_NAME_test
set -uo pipefail
site=$(python3 -c 'import site; print(site.getsitepackages()[0])')
mkdir -p "$site" && mount --bind build/arm64/numpy "$site" || exit

failed=0
for name; do
    arguments=()
    [ "$name" != clones ] || arguments=(20) # Emulation is too slow for 1,000 clones.
    "build/arm64/tests/snapshot_${name}_test" "${arguments[@]}" || failed=1
done
exit $failed
