#!/usr/bin/env bash
# Puts the source archive of libraft into a directory, verifies its checksum, and prints its path. Needs no root.
#
#     deploy/fetch-libraft.sh DIR
#     deploy/fetch-libraft.sh --check DIR    only tells by its exit code whether DIR has the archive
#
# The archive comes from the first of these that has it: DIR itself; the path or URL in SKEP_LIBRAFT_SOURCE; the copy that
# deploy/install-deps.sh keeps; the mirrors of Debian that apt uses, with apt's proxy settings.
set -euo pipefail

# Debian 12's source package. The guard (scheduler/replica/guard.h) works with no other version: later ones lose commands.
version=0.15.0-1
sha256=33fd7ecdeb2d822beda5ac8964562f31a05aa817483bb63835ad7bab171f2d02
name=raft_${version%-*}.orig.tar.gz
pool=pool/main/r/raft

fail() {
    echo "fetch-libraft: $*" >&2
    exit 1
}

is_pinned() {
    [ -f "$1" ] && [ "$(sha256sum <"$1")" = "$sha256  -" ]
}

# get PATH_OR_URL: copies the file to $new.
get() {
    rm -f "$new"
    if [[ $1 != *:/* ]]; then
        cp -- "$1" "$new"
    elif [ -x /usr/lib/apt/apt-helper ]; then
        /usr/lib/apt/apt-helper -qq -o Acquire::Retries=3 -o APT::Sandbox::User=root download-file "$1" "$new" </dev/null >&2
    else
        fail "without apt, SKEP_LIBRAFT_SOURCE must be a path: download $name yourself"
    fi
}

mirrors() {
    # shellcheck disable=SC2016 # apt-get fills it in
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' 2>/dev/null | sort -u
}

fetch() {
    local given=${SKEP_LIBRAFT_SOURCE:-} kept=${SKEP_DEPS_CACHE:-/var/cache}/skep-libraft/$name mirror
    if [ -n "$given" ]; then
        get "$given" || fail "cannot read SKEP_LIBRAFT_SOURCE"
        is_pinned "$new" || fail "SKEP_LIBRAFT_SOURCE is not $name: its SHA-256 must be $sha256"
        return
    elif is_pinned "$kept"; then
        get "$kept"
        return
    fi
    for mirror in $(mirrors); do
        if get "${mirror%/}/$pool/$name"; then
            ! is_pinned "$new" || return 0
            echo "fetch-libraft: a mirror's $name has the wrong checksum" >&2
        fi
    done
    fail "apt knows no mirror of Debian that has $name. On Debian, run apt-get update and try again." \
        "Otherwise set SKEP_LIBRAFT_SOURCE to the path or URL of that file: Debian's mirrors have it in $pool, later Debian's" \
        "archive of old releases, and every release of Skep in licenses/libraft-source."
}

if [ "$#" -eq 2 ] && [ "$1" = --check ]; then
    is_pinned "$2/$name"
    exit
elif [ "$#" -ne 1 ] || [[ $1 == -* ]]; then
    echo "usage: deploy/fetch-libraft.sh [--check] DIR" >&2
    exit 2
fi
archive=$(realpath -m "$1")/$name
if ! is_pinned "$archive"; then
    mkdir -p "$1"
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    new=$scratch/$name
    fetch
    rm -f "$1"/raft_*.orig.tar.gz
    install -m 644 "$new" "$archive"
fi
echo "$archive"
