#!/usr/bin/env bash
# clang-tidy 22 with .clang-tidy and clang's own warnings, under the flags of the clang preset. Nothing is built but the generated headers.
#   tests/lint/tidy.sh                   the files that differ from the last commit
#   tests/lint/tidy.sh --since COMMIT    the files that differ from that commit
#   tests/lint/tidy.sh --all             all of ours
#   tests/lint/tidy.sh FILE...           these
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
use_toolchain

cmake --preset clang --log-level=WARNING >/dev/null
cmake --build --preset clang --target skep_proto_sources >/dev/null

all_files() {
    tests/lint/files.sh c | grep '\.c$'
}

# A changed header is checked with each file that includes it directly. Without that commit, or with other checks, everything is new.
files_since() {
    local changed sources
    if ! git diff --quiet "$1" -- .clang-tidy 2>/dev/null; then
        all_files
        return
    fi
    changed=$(git diff --name-only "$1" && git ls-files --others --exclude-standard)
    mapfile -t sources < <(all_files)
    {
        grep '\.c$' <<<"$changed" || true
        sed -n 's/.*\.h$/#include "&"/p' <<<"$changed" | grep -lF -f - "${sources[@]}" || true
    } | sort -u
}

case "${1:-}" in
--all) mapfile -t files < <(all_files) ;;
--since) mapfile -t files < <(files_since "$2") ;;
"") mapfile -t files < <(files_since HEAD) ;;
*) files=("$@") ;;
esac

[ -n "${files[0]:-}" ] || exit 0
printf '%s\0' "${files[@]}" | xargs -0 python3 tests/lint/tidy.py
