#!/bin/sh
# A text document on standard input (docx, odt, rtf: its content tells which), its PDF on standard output.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >document
# The profile stays in /tmp, so that only an instance's first invocation creates it.
soffice -env:UserInstallation=file:///tmp/profile --headless --norestore --convert-to pdf document >&2
# soffice exits with 0 even if it cannot read the document. The next command then fails.
cat document.pdf
