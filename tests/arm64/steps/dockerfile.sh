# shellcheck shell=bash
# The cluster builds a small Dockerfile, and runs its image.
cross_build_product
emulate_e2e builds_test.Dockerfile
