#!/usr/bin/env bash
# Makes a directory of Debian packages a signed, flat apt repository: `deb [signed-by=KEY] URL ./`, where KEY is its skep-archive-keyring.asc.
#
#     deploy/apt-repository.sh DIR [SECRET_KEY]
#
# SECRET_KEY is a file from `gpg --export-secret-keys`. The default is ~/.local/state/skep/archive-key.asc, which the first run generates.
set -euo pipefail
umask 022

fail() {
    echo "apt-repository: $*" >&2
    exit 1
}

if [ "$#" -lt 1 ] || [ "$#" -gt 2 ] || [[ "$1" == -* ]]; then
    echo "usage: deploy/apt-repository.sh DIR [SECRET_KEY]" >&2
    exit 2
fi
out=$(realpath -m "$1")
key=$(realpath -m "${2:-${XDG_STATE_HOME:-$HOME/.local/state}/skep/archive-key.asc}")
compgen -G "$out/*.deb" >/dev/null || fail "$out has no packages"
[[ "$key" != "$out"/* ]] || fail "the secret key $key would be published with $out: keep it elsewhere"
for program in gpg apt-ftparchive; do
    command -v "$program" >/dev/null || fail "$program is missing: run deploy/install-deps.sh --packages"
done

work=$(mktemp -d)
export GNUPGHOME=$work
trap 'gpgconf --kill gpg-agent; rm -rf "$work"' EXIT
echo trust-model always >"$work/gpg.conf"

if [ -z "${2:-}" ] && [ ! -e "$key" ]; then
    gpg --quiet --batch --passphrase '' --quick-generate-key "Skep packages" ed25519 sign never
    mkdir -p "$(dirname "$key")"
    (umask 077 && gpg --armor --export-secret-keys >"$key.$$")
    mv "$key.$$" "$key"
    echo "apt-repository: generated the signing key $key; back it up, since hosts accept only repositories that it signs" >&2
fi
gpg --quiet --batch --import "$key" || fail "cannot import the key $key"
mapfile -t ids < <(gpg --with-colons --list-secret-keys | grep '^sec:' | cut -d: -f5)
[ "${#ids[@]}" -eq 1 ] || fail "$key must hold exactly one secret key"

# The directory changes only once the signature exists.
mkdir "$work/index"
(cd "$out" && apt-ftparchive packages .) >"$work/index/Packages"
apt-ftparchive -o APT::FTPArchive::Release::Origin=Skep -o APT::FTPArchive::Release::Label=Skep release "$work/index" >"$work/Release"
gpg --quiet --digest-algo SHA512 --clearsign --output "$work/index/InRelease" "$work/Release" || fail "cannot sign with $key"
# Hosts would also trust any other public key that the file holds.
gpg --armor --export "${ids[0]}" >"$work/index/skep-archive-keyring.asc"
cp "$work"/index/{Packages,skep-archive-keyring.asc,InRelease} "$out"
