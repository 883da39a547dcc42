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
use_toolchain
python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || deploy/install-deps.sh
hash -r
exec python3 -B tests/runner/main.py "$@"
