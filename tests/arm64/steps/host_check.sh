# shellcheck shell=bash
# skep host check passes with both page sizes.
cross_build_product
emulate skep host check
emulate --16k skep host check
