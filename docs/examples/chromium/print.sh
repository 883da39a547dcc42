#!/bin/sh
# A page of HTML on standard input, its PDF on standard output.
set -eu
# /tmp outlives an invocation, so each invocation gets its own directory, with the browser's profile.
HOME=$(mktemp -d)
trap 'rm -rf "$HOME"' EXIT
cd "$HOME"
cat >page.html
# Chromium's own sandbox needs namespaces, which a cell refuses. The cell is the sandbox.
/usr/lib/chromium/chromium --headless --no-sandbox --disable-gpu --no-pdf-header-footer --print-to-pdf=page.pdf page.html >&2
cat page.pdf
