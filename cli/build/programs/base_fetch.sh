#!/bin/sh
# Writes a tar archive with the files of a Debian release's base packages, and with the packages themselves. Runs none of their scripts, so it needs
# neither root nor chroot. base_configure.sh completes the installation.
#
# usage: base_fetch.sh SUITE DIRECTORY. Exits with 28 if the directory is too small, and with 69 if mmdebstrap is missing.
set -eu
umask 022
suite=$1 work=$2/base
root=$work/root keyring=/usr/share/keyrings/debian-archive-keyring.gpg
exec 3>&1 >&2
[ "$(df -Pm "$2" | awk 'NR == 2 { print $4 }')" -ge 600 ] || exit 28
mkdir "$work"
cd "$work"
export TMPDIR="$work" APT_CONFIG="$work/no-parts.conf"
echo 'Dir::Etc::parts "/dev/null";' >"$APT_CONFIG" # A cell has no /etc/apt.

# The node's first mirror whose URL has that last part.
node_mirror() {
    echo "${SKEP_APT_MIRRORS:-}" | tr ' ' '\n' | grep -m 1 "/$1/*\$" || true
}

options_write() {
    echo 'Acquire::Retries "2"; Acquire::http::Timeout "20"; Acquire::Languages "none";'
    [ -z "$1" ] || [ -n "${http_proxy:-}" ] || echo "Acquire::http::Proxy \"$1\";"
} >apt.conf

# Takes mmdebstrap and Debian's keys from the node's own distribution.
tools_fetch() (
    # shellcheck disable=SC1091
    . /usr/lib/os-release
    mirror=$(node_mirror "$ID") components=main
    [ "$ID" = debian ] || components='main universe'
    [ -n "$mirror" ] || exit 1
    mkdir -p tools/etc/apt/apt.conf.d tools/etc/apt/preferences.d tools/var/lib/apt/lists/partial tools/var/cache/apt
    echo "deb [signed-by=/usr/share/keyrings/$ID-archive-keyring.gpg] $mirror $VERSION_CODENAME $components" >tools/etc/apt/sources.list
    echo "Dir \"$work/tools\"; Dir::State::status \"/dev/null\";" | cat apt.conf - >tools/apt.conf
    APT_CONFIG=$work/tools/apt.conf
    apt-get -qq update && apt-get -qq download mmdebstrap debian-archive-keyring || exit 1
    rm -r tools/var
    for package in ./*.deb; do dpkg-deb -x "$package" tools; done
)

# usage: extract MIRROR SECURITY_MIRROR. A mirror may have a password, so it reaches mmdebstrap in a file.
extract() {
    if [ -n "$1" ]; then
        printf 'deb %s %s main\n' "$1" "$suite" >mirrors.list
        [ -z "$2" ] || printf 'deb %s %s main\n' "$1" "$suite-updates" "$2" "$suite-security" >>mirrors.list
        set -- mirrors.list
    else
        set --
    fi
    rm -rf "$root"
    for name in bin sbin lib lib64; do mkdir -p "$root/usr/$name" && ln -s "usr/$name" "$root/$name"; done
    packages='apt,mawk,ca-certificates,netbase,tzdata,libstdc++6,python3,python3-pip,python3-venv,python-is-python3'
    [ "$suite" != bookworm ] || packages=$packages,usr-is-merged
    mmdebstrap --quiet --mode=chrootless --variant=extract --format=directory --skip=check/empty --skip=check/chrootless --skip=check/signed-by \
        --skip=cleanup/apt/cache --keyring="$keyring" --aptopt=apt.conf --include='?essential' --include="$packages" "$suite" "$root" "$@" </dev/null
}

options_write "${SKEP_APT_PROXY:-}"
if ! command -v mmdebstrap >/dev/null || [ ! -e "$keyring" ]; then
    tools_fetch || exit 69
    PATH=$PATH:$work/tools/usr/bin keyring=$work/tools$keyring
fi
security=$(node_mirror debian-security)
if [ -n "${DEBIAN_MIRROR:-}" ]; then
    extract "$DEBIAN_MIRROR" "${DEBIAN_SECURITY_MIRROR:-}"
elif ! extract "$(node_mirror debian)" "${security:-http://deb.debian.org/debian-security}"; then
    [ -n "$(node_mirror debian)${SKEP_APT_PROXY:-}" ] || exit 1
    echo "the node's mirror or proxy has failed; trying Debian's default mirror"
    options_write ''
    extract '' ''
fi

cd "$root"
find etc/apt -name '*.list' -exec cat {} + | sed 's, \[[^]]*\],,; s,://[^/]*@,://,' >../sources.list
rm -rf etc/apt/sources.list.d/* etc/apt/apt.conf.d/*mmdebstrap etc/hostname etc/resolv.conf dev/* var/cache/apt/*.bin var/lib/apt/lists/* \
    usr/share/locale/*/ usr/share/man/*/*
find usr/share/doc -type f ! -name copyright -delete
grep -q -e -security ../sources.list || echo 'warning: the base image gets no security updates; set DEBIAN_MIRROR and DEBIAN_SECURITY_MIRROR'
mv ../sources.list etc/apt/sources.list
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
# A proxy that inspects TLS needs the certificates that the node's operator has added.
mkdir -p usr/local/share/ca-certificates
find -L /usr/local/share/ca-certificates -type f -name '*.crt' -exec cp -t usr/local/share/ca-certificates {} + 2>/dev/null || true
tar --create --format=gnu --file=- . >&3
