#!/usr/bin/env bash
# Names what a build of Skep lacks on this system, whatever its distribution. Installs nothing.
set -euo pipefail

cache=${SKEP_DEPS_CACHE:-/var/cache}
missing=()

# need NAME COMMAND...
need() {
    "${@:2}" >/dev/null 2>&1 || missing+=("$1")
}

compiles() {
    gcc -x c -fsyntax-only - <<<"$1"
}

at_least() {
    [ -n "$2" ] && sort -V -C <<<"$1"$'\n'"$2"
}

has_archive() {
    [ -f "$(gcc -print-file-name="$1")" ]
}

has_llhttp() {
    pkg-config --exists libllhttp || [ -f "$cache/skep-llhttp/usr/share/llhttp/llhttp.c" ] || [ -f /usr/share/llhttp/llhttp.c ]
}

has_raft() {
    [ -n "${SKEP_LIBRAFT_SOURCE:-}" ] || "$(dirname "${BASH_SOURCE[0]}")/fetch-libraft.sh" --check "$cache/skep-libraft"
}

for program in gcc ninja patch pkg-config protoc-c mkfs.erofs; do
    need "the program $program" command -v "$program"
done
need "CMake 3.25 or later" at_least 3.25 "$(cmake --version 2>/dev/null | sed -n 's/^cmake version //p')"
need "Python 3.11 or later" python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'
for library in libuv libprotobuf-c 'openssl >= 3' cmocka libseccomp libcap libarchive cjose jansson popt libcurl libzstd yaml-0.1 \
    libnghttp2 libnftables libmnl; do
    need "the development files of $library" pkg-config --exists "$library"
done
need "the headers of glibc 2.36 or later" compiles '#include <sys/pidfd.h>'
for header in nng/nng.h uthash.h bsd/sys/tree.h; do
    need "the header $header" compiles "#include <$header>"
done
for archive in libc.a libnettle.a; do
    need "the static library $archive" has_archive "$archive"
done
need "llhttp, as a library or as Debian's package node-llhttp, unpacked into $cache/skep-llhttp" has_llhttp
need "libraft's source archive, in $cache/skep-libraft or named by SKEP_LIBRAFT_SOURCE; see deploy/fetch-libraft.sh" has_raft

if [ "${#missing[@]}" -ne 0 ]; then
    {
        echo "check-deps: a build of Skep lacks:"
        printf '  %s\n' "${missing[@]}"
        echo "Install these, or use the release archive, which needs no build: see docs/operate/install.md."
    } >&2
    exit 1
fi
echo "check-deps: this system has all that a build needs"
