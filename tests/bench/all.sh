#!/usr/bin/env bash
# Runs the commands of docs/reference/benchmarks.md in turn, so that the page's figures come from one run.
#   sudo TRACES=DIR tests/bench/all.sh OUTPUT [PATTERN]
# OUTPUT gets a log for each command. A second run with the same OUTPUT repeats only the commands that failed or have changed.
# PATTERN, an extended regular expression, selects commands. The page says what TRACES holds; without TRACES, its commands are left out.
set -euo pipefail
[ "$#" -eq 1 ] || [ "$#" -eq 2 ] || {
    echo "usage: tests/bench/all.sh OUTPUT [PATTERN]" >&2
    exit 2
}
output=$(realpath -m "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
mkdir -p "$output"
export PATH=$PWD/build/release/bin:$PATH SCRATCH=$output/scratch
trap 'rm -rf "$SCRATCH"' EXIT

mapfile -t commands < <(sed -n '/^## /,$s/^    \([^ ]\)/\1/p' docs/reference/benchmarks.md | grep -E -- "${2:-.}")
[ "${#commands[@]}" -gt 0 ] || {
    echo "tests/bench/all.sh: no command matches ${2:-}" >&2
    exit 2
}
status=0
for command in "${commands[@]}"; do
    name=$(sed -E 's,tests/bench/|build/release/?,,g; s/[^A-Za-z0-9]+/-/g; s/-$//' <<<"$command")
    log=$output/${name:0:200}.log
    if [ -e "$log" ]; then
        continue
    elif [[ $command == *TRACES* && -z ${TRACES:-} ]]; then
        echo "left out: $command"
        continue
    fi
    rm -rf "$SCRATCH" && mkdir "$SCRATCH"
    begin=$SECONDS
    if bash -euo pipefail -c "$command" >"$log.failed" 2>&1 </dev/null; then
        mv "$log.failed" "$log"
        echo "$((SECONDS - begin)) s: $command"
    else
        echo "FAILED after $((SECONDS - begin)) s: $command; see $log.failed"
        status=1
    fi
done
exit "$status"
