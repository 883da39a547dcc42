# shellcheck shell=bash
# A C function that was built with -mbranch-protection=standard works after a restore.
cross_build_product
cross_build signed_function
emulate_e2e pointer_keys_test
