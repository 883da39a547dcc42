# Runs .ci/run on GitHub's Ubuntu runner, where the tests build and run in a private Debian 12 tree (deploy/debian-tree.sh).
# This file has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Free disk space for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet

      - name: Prepare the kernel
        run: |
          # Some tests start sandboxes as an ordinary user.
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          # The sanitizers of gcc 12 crash with more address randomization.
          sudo sysctl -w vm.mmap_rnd_bits=28
          # Docker's policy would drop the egress of instances.
          sudo iptables -P FORWARD ACCEPT
          # Agents mount images with erofs, which a cloud kernel may have only among its extra modules.
          if ! sudo modprobe erofs; then
            sudo apt-get update
            sudo apt-get install -y --no-install-recommends "linux-modules-extra-$(uname -r)"
            sudo modprobe erofs
          fi

      - name: Test
        run: .ci/run

  # The tier quick on a real arm64 processor. `tests/run.sh --platforms arm64` only emulates one.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Let an ordinary user start sandboxes
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0

      - name: Test
        run: tests/run.sh
