#!/usr/bin/env bash
# Installs what the tests need, builds, and runs them. tests/tiers.toml says which test runs when; `tests/run.sh --help` lists the options.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null

# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
if ! builds_natively; then
    # The tree has no sudo. Every tier but quick runs as root, and lint installs packages.
    [[ " $* " =~ \ --(c|f|l|plat|pr|se) ]] && as_root=(--root) || as_root=()
    exec deploy/debian-tree.sh "${as_root[@]}" tests/run.sh "$@"
fi
command -v python3 >/dev/null || deploy/install-deps.sh
exec python3 -B tests/runner/main.py "$@"
