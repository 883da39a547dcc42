#!/usr/bin/env bash
# Everything that can be checked without building: banned constructs (rules.py), the order of directories (folders.py), the names of structs
# (structs.py), the Python package's imports and format (python_package.py), the manual against the code (docs.py, NAME_page.py), wording (words.py),
# the test tiers (tier_members.py), the manual's site (MkDocs), clang-format, flake8, type checks and shellcheck. selftest.py shows that these checks
# can fail.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# These take half of the time, so they run beside the others.
general_linters() {
    local bad=0 modules scripts
    tests/lint/format.sh || bad=1
    mapfile -t modules < <(tests/lint/files.sh python)
    flake8 "${modules[@]}" || bad=1
    mypy --strict --python-version 3.9 --no-error-summary --cache-dir build/mypy --enable-incomplete-feature=Unpack --exclude /_runner/ \
        clients/python/{skep,skep_build.py} proto/generate.py deploy/{mkdocs_hooks.py,static_link.py,tree} cli/{build,packages,volume}/programs || bad=1
    mypy --strict --python-version 3.10 --no-error-summary --cache-dir build/mypy --follow-imports silent clients/python/skep/_runner \
        agent/runners/python/skep_site.py deploy/container/entrypoint.py || bad=1
    mapfile -t scripts < <(tests/lint/files.sh shell)
    shellcheck --external-sources "${scripts[@]}" || bad=1
    return "$bad"
}
general_linters &
linters=$!

bad=0
selftest=$(python3 tests/lint/selftest.py 2>&1) || {
    echo "$selftest" >&2
    bad=1
}
python3 tests/lint/rules.py || bad=1
python3 tests/lint/folders.py || bad=1
python3 tests/lint/structs.py || bad=1
python3 tests/lint/python_package.py || bad=1
python3 tests/lint/docs.py || bad=1
python3 tests/lint/metrics_page.py || bad=1
python3 tests/lint/http_page.py || bad=1
python3 tests/lint/isolation_page.py || bad=1
python3 tests/lint/words.py || bad=1
python3 tests/lint/release.py || bad=1
python3 -B tests/lint/tier_members.py || bad=1

site=$(mktemp -d)
trap 'rm -rf "$site"' EXIT
# With --quiet, MkDocs would not count warnings, and so never fail.
built=$(PYTHONDONTWRITEBYTECODE=1 mkdocs build --strict --site-dir "$site" 2>&1) || {
    echo "$built" >&2
    bad=1
}

tsc --noEmit --strict --target es2022 --skipDefaultLibCheck clients/node/skep.d.mts || bad=1
wait "$linters" || bad=1
exit "$bad"
