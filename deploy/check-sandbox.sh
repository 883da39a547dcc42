#!/usr/bin/env bash
# Checks whether this user can run Skep's sandboxes here, and prints the remedy if not. It needs no build and no download.
#
#     deploy/check-sandbox.sh [--sudo]      --sudo: root's right counts too
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
bin=$(pwd -P)/build/release/bin
settings=${SKEP_PROC_SYS:-/proc/sys} # A test names another directory.
namespaces=(--user --map-root-user --mount --pid --net --ipc --uts --fork --mount-proc true)

refuse() {
    printf '%s\n' "Functions cannot run here: $1" "${@:2}" >&2
    exit 1
}

# A container shows its host's settings, so its own limits may always be the cause.
refuse_namespaces() {
    refuse "$@" "If this is a container, start it with --privileged, or with:" \
        "  --security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined"
}

setting_is() {
    [ "$(cat "$settings/$1" 2>/dev/null)" = "$2" ]
}

# AppArmor grants user namespaces by a program's path, so this attempt has a path like those of Skep's programs.
works_beside_skep() {
    local copy=$bin/skep-unshare-$$ status=0
    { mkdir -p "$bin" && cp "$(command -v unshare)" "$copy" && "$copy" "${namespaces[@]}"; } 2>/dev/null || status=$?
    rm -f "$copy"
    return "$status"
}

case "$(uname -m)" in
x86_64) oldest=5.14 ;;
aarch64) oldest=5.19 ;;
*) refuse "Skep needs x86-64 or arm64, and this machine is $(uname -m)." ;;
esac
sort -V -C <<<"$oldest"$'\n'"$(uname -r)" || refuse "Skep needs Linux $oldest or later on $(uname -m), and this machine has $(uname -r)."
command -v unshare >/dev/null || refuse "this check needs the program unshare. Install the package util-linux."
! problem=$(unshare "${namespaces[@]}" 2>&1) || exit 0

if setting_is user/max_user_namespaces 0; then
    refuse "the machine allows no user namespaces. To allow them:" "  sudo sysctl -w user.max_user_namespaces=10000"
elif [ "$(id -u)" -ne 0 ] && [ "${1:-}" = --sudo ] && sudo unshare "${namespaces[@]}" 2>/dev/null; then
    exit 0
elif [ "$(id -u)" -ne 0 ] && setting_is kernel/unprivileged_userns_clone 0; then
    refuse_namespaces "only root may create user namespaces. Run deploy/quickstart.sh --sudo, or allow them for everybody:" \
        "  sudo sysctl -w kernel.unprivileged_userns_clone=1"
elif [ "$(id -u)" -ne 0 ] && setting_is kernel/apparmor_restrict_unprivileged_userns 1; then
    ! works_beside_skep || exit 0
    refuse_namespaces "AppArmor lets only root create user namespaces. Run deploy/quickstart.sh --sudo, or allow them for Skep's programs:" \
        "  echo 'abi <abi/4.0>, profile skep \"$bin/skep*\" flags=(unconfined) { userns, }' | sudo tee /etc/apparmor.d/skep" \
        "  sudo apparmor_parser -r /etc/apparmor.d/skep"
fi
refuse_namespaces "namespaces are refused ($problem)."
