#!/usr/bin/env bash
# Installs what the tests need, builds, and runs them. tests/tiers.toml says which test runs when; `tests/run.sh --help` lists the options.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null

command -v python3 >/dev/null || deploy/install-deps.sh
exec python3 -B tests/runner/main.py "$@"
