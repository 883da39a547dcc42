# shellcheck shell=bash
# The product and the test programs of the tier quick build for arm64 without a warning.
cross_build_product
cross_build tests/{unit,fuzz}/all
