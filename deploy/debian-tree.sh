#!/usr/bin/env bash
# Runs a command in a private Debian 12 system, which has the packages that a build needs and sees this checkout at its own path.
# The first run makes that tree in /var/cache/skep-debian-12. Entering it takes sudo; the command then runs as you.
#
#     deploy/debian-tree.sh [--root] [--share DIR] COMMAND [ARGUMENT...]
#
# --root runs the command as root, and then gives build/ back to you. --share: a directory for the files that the command writes.
# SKEP_DEBIAN_MIRROR names the mirror for a new tree. The tree takes proxies, certificate authorities and pip's settings from this machine.
set -euo pipefail
deploy=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd -P)
# shellcheck source=deploy/host_system.sh
. "$deploy/host_system.sh"
# shellcheck source=deploy/debian_sources.sh
. "$deploy/debian_sources.sh"

fail() {
    echo "debian-tree: $*" >&2
    exit 1
}

# Debian's mirror in this machine's apt, or else the default of debootstrap.
default_mirror() {
    local own mirror=
    own=$(os_field VERSION_CODENAME)
    ! host_has apt-get || mirror=$(debian_sources "$own" "$own" | sed -nE "s/^deb (\[.*\] )?(https?:\S+) $own main$/\2/p" | head -n 1)
    if [ -z "$mirror" ] && host_install debootstrap; then
        mirror=$(sed -n 's/^DEF_MIRROR="\(http.*\/debian\)"$/\1/p' "$(PATH=$PATH:/usr/sbin:/sbin command -v debootstrap)")
    fi
    echo "$mirror"
}

if [ "$#" -eq 0 ] || [ "$1" = --help ]; then
    echo "usage: deploy/debian-tree.sh [--root] [--share DIR] COMMAND [ARGUMENT...]" >&2
    exit 2
fi
host_architecture >/dev/null || fail "Skep runs on x86-64 and arm64, and this machine is $(uname -m)"
[ "$(id -u)" -eq 0 ] || host_has sudo || fail "run this as root, or install sudo"

[ -e /usr/bin/python3.9 ] || host_install python-3.10
python=$({ compgen -G '/usr/bin/python3.[1-9][0-9]' || echo /usr/bin/python3.9; } | tail -n 1)
host_install certificates
if [ ! -e /var/cache/skep-debian-12/complete ]; then
    host_install gpgv
    export SKEP_DEBIAN_MIRROR=${SKEP_DEBIAN_MIRROR:-$(default_mirror)}
    [ -n "$SKEP_DEBIAN_MIRROR" ] || fail "set SKEP_DEBIAN_MIRROR to the URL of a Debian mirror, such as http://HOST/debian"
fi
if [ -z "${http_proxy:-}" ] && host_has apt-config; then
    proxy=
    eval "$(apt-config shell proxy Acquire::http::Proxy)"
    [[ $proxy != http* ]] || export http_proxy=$proxy
fi

options=(--user "$(id -u):$(id -g)" --certificates "$(host_certificates)")
for file in "${PIP_CONFIG_FILE:-}" "${XDG_CONFIG_HOME:-$HOME/.config}/pip/pip.conf" "$HOME/.pip/pip.conf" /etc/pip.conf; do
    [ ! -f "$file" ] || { options+=(--pip-config "$file") && break; }
done
# A build of packages fails without one of its sources.
read -ra links <<<"${PIP_FIND_LINKS:-}"
for link in "${links[@]}"; do
    [ ! -d "${link#file://}" ] || options+=(--mount "${link#file://}")
done
# A worktree's history is outside of it.
if [ -f "$deploy/../.git" ] && history=$(git -C "$deploy" rev-parse --path-format=absolute --git-common-dir 2>/dev/null); then
    options+=(--mount "$history")
fi
[ ! -f "${SKEP_LIBRAFT_SOURCE:-}" ] || options+=(--mount "$(dirname "$SKEP_LIBRAFT_SOURCE")")
[ ! -d "${CCACHE_DIR:-}" ] || options+=(--mount "$CCACHE_DIR")

# Through the environment, since a proxy's URL may have a password.
kept=$(compgen -e | grep -E '^((https?|no)_proxy|(HTTPS?|NO)_PROXY|CI|TERM|(SKEP|PIP|CCACHE)_\w+)$' | paste -sd, || true)
as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo ${kept:+"--preserve-env=$kept"})
exec "${as_root[@]}" "$python" -B -E "$deploy/tree/main.py" --keep "$kept" "${options[@]}" "$@"
