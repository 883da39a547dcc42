# shellcheck shell=bash
# A seed takes the same course on both architectures: the simulator prints the same hash of its events. Needs build/release.
cross_build skep-sim
cmake --build build/release --target skep-sim
for seed in 1 2 3; do
    native=$(build/release/bin/skep-sim --seed "$seed")
    emulated=$(qemu-aarch64 -L /var/cache/skep-arm64/root build/arm64/bin/skep-sim --seed "$seed")
    printf '%s\n' "$(uname -m): $native" "emulated: $emulated"
    [[ $native == *" hash "* ]]
    [ "$native" = "$emulated" ]
done
