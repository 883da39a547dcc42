#!/bin/sh
# Installs the tools for builds in the cluster from the host's package repositories. Run it as root.
# It prints a space and the name of each tool that stays missing, and always succeeds, since a node is of use without them.

# Builders look for programs only in these two directories.
has() { [ -x "/usr/bin/$1" ] || [ -x "/usr/local/bin/$1" ]; }
missing() { for tool in npm skopeo micromamba; do has $tool || printf ' %s' $tool; done; }
apt='apt-get -q -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=600'
dnf='dnf -q -y --setopt=install_weak_deps=False install'

# Only downloads have a time limit, so that no installation is cut off.
# shellcheck disable=SC2086 # The variables hold several words.
get() {
    if command -v apt-get; then
        for _ in $(seq 20); do # On a new host, another apt may hold the lock.
            said=$(LC_ALL=C timeout 120 apt-get -q update 2>&1)
            [ $? != 124 ] || { echo 'apt-get update: no answer'; return; }
            case $said in *'not get lock'*) sleep 6 ;; *) break ;; esac
        done
        echo "$said"
        for package; do timeout 600 $apt --download-only install $package && $apt install $package; done
    elif timeout 120 dnf -q makecache; then
        for package; do timeout 600 $dnf --downloadonly $package && $dnf $package; done
    fi
}

export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
# shellcheck disable=SC2046 # One word for each tool.
set -- $(missing)
[ $# = 0 ] || get "$@" libarchive-tools perl </dev/null >/var/log/skep-build-tools.log 2>&1
missing
