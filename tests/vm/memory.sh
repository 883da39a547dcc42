#!/usr/bin/env bash
# What vm_memory runs: with cgroup v2 and a capacity near 850Mi, a function that leaks ends neither a larger neighbor with explicit memory nor a daemon.
# A sandbox loses only the process that leaks.
#
#     tests/vm/memory.sh BUILD
set -euo pipefail
export PATH=$1/bin:$PATH
cd "$(mktemp -d)"
modprobe -a nft_objref nft_reject_inet nft_fib_inet nft_ct nft_chain_nat nft_masq sch_ingress cls_bpf

# deploy NAME [KEY]: a function that takes the given MiB, and returns how many it holds.
deploy() {
    mkdir "$1"
    printf '%s\n' 'kept = []' 'def handle(mib):' '    kept.extend(b"x" * (1 << 20) for _ in range(mib))' '    return len(kept)' >"$1/main.py"
    printf '%s\n' "name: $1" 'runtime: python' 'handler: main.py:handle' 'scaling: {idle: 1h}' "${2-}" >"$1/skep.yaml"
    skep deploy "$1"
}

skep dev --detach --data "$PWD/dev"
skep setting set isolation.interval 0s
skep node list
daemons=$(skep dev status --data "$PWD/dev")
deploy neighbor 'resources: {memory: 576Mi}'
deploy leak
test "$(skep call neighbor --data 540)" = 540
error=$(! skep call leak --data 5000 2>&1)
echo "$error"
grep -q 'machine ran out of memory' <<<"$error"
# shellcheck disable=SC2016 # The shell in the sandbox expands these.
error=$(! skep exec leak -- sh -c 'echo kept >work; tail /dev/zero; echo "$? $(cat work)"; exit 1' </dev/null 2>&1)
echo "$error"
grep -q '137 kept' <<<"$error"
grep -q 'the command ran out of memory' <<<"$error"
test "$(skep call neighbor --data 0)" = 540
test "$(skep dev status --data "$PWD/dev")" = "$daemons"
skep dev stop --data "$PWD/dev"
