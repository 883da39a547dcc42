# shellcheck shell=bash
# The filter and the sentry work with arm64's calls and registers.
programs=(cell_{filter,sentry,detour,zeros,origin,same,run,kernel_files}_test)
cross_build "${programs[@]}"
# shellcheck disable=SC2016
emulate bash -c 'status=0; for program; do "build/arm64/tests/$program" || status=1; done; exit $status' cells "${programs[@]}"
