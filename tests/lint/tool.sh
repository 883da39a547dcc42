#!/usr/bin/env bash
# Runs a tool of deploy/python-tools.txt in its pinned version.
#   tests/lint/tool.sh ruff|mypy|pyright [ARGUMENT...]
set -euo pipefail
pins=$(dirname "${BASH_SOURCE[0]}")/../../deploy/python-tools.txt
tools=${SKEP_DEPS_CACHE:-/var/cache}/skep-python-tools

if ! cmp -s "$pins" "$tools/python-tools.txt"; then
    echo "tool.sh: $tools is missing or outdated: run deploy/install-deps.sh --dev" >&2
    exit 2
fi
export PYTHONPATH=$tools${PYTHONPATH:+:$PYTHONPATH}
export PYRIGHT_PYTHON_IGNORE_WARNINGS=1 # It would ask PyPI for a newer version.
exec "$tools/bin/${1:?usage: tests/lint/tool.sh ruff|mypy|pyright [ARGUMENT...]}" "${@:2}"
