# shellcheck shell=bash
# The product builds for arm64 without a warning.
cross_build_product
