#!/usr/bin/env bash
# Builds Skep for arm64 in build/arm64, and tests it under emulation. Needs root, and deploy/install-deps.sh --arm64.
#
#     tests/arm64/run.sh STEP...               runs steps of `tests/run.sh --platforms arm64`; each is a file in tests/arm64/steps
#     tests/arm64/run.sh [--16k] -- COMMAND    runs a command as root in the emulated machine, and builds nothing
#
# The machine sees the source tree with build/arm64, and has no network device. The command starts in the current directory, with the
# build's programs on PATH and the variables of the end-to-end themes. tests/vm/vm.sh lists the variables that change the machine.
#
# To add a step, write steps/NAME.sh with the functions below, and give it a line in tests/tiers.toml.
set -euo pipefail
top=$(realpath "$(dirname "$0")/../..")
build=$top/build/arm64
# shellcheck source=deploy/host_system.sh
. "$top/deploy/host_system.sh"
use_toolchain

# cross_build TARGET...
cross_build() {
    [ -e "$build/build.ninja" ] || cmake -S "$top" --preset arm64
    cmake --build "$build" --parallel "$(nproc)" --target "$@"
}

# Builds everything but the tests.
cross_build_product() {
    cross_build {agent,cli,common,deploy,proto,scheduler,simulations}/all
}

# emulate [--16k] COMMAND...: the machine's clock counts instructions, so a busy host causes no timeouts in it.
emulate() {
    local machine=--arm64
    if [ "$1" = --16k ]; then
        machine=$1
        shift
    fi
    "$top/tests/vm/vm.sh" --steady "$machine" 3600 env PATH="$build/bin:/usr/sbin:/usr/bin" PYTHONPATH="$top/tests/lib" NO_COLOR=1 \
        SKEP_BIN="$build/bin" SKEP_VERSIONS="$build/versions" SKEP_EXAMPLES="$build/examples" SKEP_WITHOUT="$build/tests/without" \
        SKEP_FAKE_NVML="$build/tests/libfake_nvml.so" SKEP_FAKE_CUDA="$build/tests/libfake_cuda.so" \
        bash -c 'modprobe -a loop erofs && exec "$@"' command "$@"
}

# emulate_e2e [--16k] MODULE[.Class[.test]]...: tests of tests/integration/e2e or tests/arm64.
emulate_e2e() {
    local options=()
    if [ "$1" = --16k ]; then
        options=("$1")
        shift
    fi
    emulate "${options[@]}" env -C "$top/tests/integration/e2e" PYTHONPATH="$top/tests/lib:$top/tests/arm64" python3 -B -m unittest -v "$@"
}

# emulate_snapshot_tests [--16k] NAME...: builds and runs snapshot_NAME_test. The handlers of these tests import numpy.
emulate_snapshot_tests() {
    local options=() targets
    if [ "$1" = --16k ]; then
        options=("$1")
        shift
    fi
    mapfile -t targets < <(printf 'snapshot_%s_test\n' "$@")
    cross_build "${targets[@]}"
    [ -d "$build/numpy" ] ||
        /usr/bin/python3 -m pip install --quiet --only-binary :all: --platform manylinux2014_aarch64 --target "$build/numpy" numpy==1.26.4
    emulate "${options[@]}" "$top/tests/arm64/snapshots.sh" "$@"
}

usage() {
    echo "usage: tests/arm64/run.sh STEP... | [--16k] -- COMMAND..." >&2
    echo "steps: $(basename -s .sh "$top"/tests/arm64/steps/*.sh | paste -sd ' ')" >&2
    exit 2
}

if [ "$#" -ge 2 ] && [ "$1" = -- ]; then
    emulate "${@:2}"
elif [ "$#" -ge 3 ] && [ "$1 $2" = "--16k --" ]; then
    emulate --16k "${@:3}"
else
    [ "$#" -gt 0 ] || usage
    for step; do
        [ -f "$top/tests/arm64/steps/$step.sh" ] || usage
    done
    cd "$top"
    for step; do
        # shellcheck source=/dev/null
        (. "tests/arm64/steps/$step.sh")
        echo "arm64: $step passed"
    done
fi
