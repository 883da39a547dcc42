#!/usr/bin/env bash
# clang-tidy 22 with .clang-tidy and clang's own warnings, under the flags of the clang preset. Nothing is built but the generated headers.
#   tests/lint/tidy.sh            the files that differ from the main branch's last commit
#   tests/lint/tidy.sh --all      all of ours
#   tests/lint/tidy.sh FILE...    these
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
use_toolchain

cmake --preset clang --log-level=WARNING >/dev/null
cmake --build --preset clang --target skep_proto_sources >/dev/null

case "${1:-}" in
--all) mapfile -t files < <(tests/lint/files.sh c | grep '\.c$') ;;
"") mapfile -t files < <({
    git diff --name-only HEAD
    git ls-files --others --exclude-standard
} | grep '\.c$' | sort -u) ;;
*) files=("$@") ;;
esac

[ -n "${files[0]:-}" ] || exit 0
printf '%s\0' "${files[@]}" | xargs -0 python3 tests/lint/tidy.py
