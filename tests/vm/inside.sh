#!/usr/bin/env bash
# What vm_debian runs under Debian's kernel: the walls of cells, as on a machine and as in a container, cells and snapshots by their own tests, and
# a cluster as in the README.
#
#     tests/vm/inside.sh BUILD
set -euo pipefail
# shellcheck source=tests/vm/tries.sh
. "$(dirname "$0")/tries.sh"
build=$1
export PATH=$build/bin:$PATH
folder=$(mktemp -d)
uname -r
# nftables would ask for them one by one, and for all again after each: 45 calls of modprobe, which take a second each here.
modprobe -a nft_objref nft_reject_inet nft_fib_inet nft_ct nft_chain_nat nft_masq sch_ingress cls_bpf

echo "== in a container"
mkdir /sys/fs/cgroup/container
echo "+memory +cpu +pids +io" >/sys/fs/cgroup/cgroup.subtree_control
(
    echo "$BASHPID" >/sys/fs/cgroup/container/cgroup.procs
    # shellcheck disable=SC2016 # for the inner shell
    unshare --cgroup --mount bash -ec '
        umount /sys/fs/cgroup
        mount -t cgroup2 cgroup /sys/fs/cgroup
        skep-agent walls
        test "$(cat /proc/self/cgroup)" = 0::/init'
)

echo "== in a group that a user has been given"
mkdir /sys/fs/cgroup/given
chown 61234 /sys/fs/cgroup/given /sys/fs/cgroup/given/cgroup.{procs,subtree_control}
(
    echo "$BASHPID" >/sys/fs/cgroup/given/cgroup.procs
    # shellcheck disable=SC2016 # for the inner shell
    setpriv --reuid=61234 --regid=61234 --clear-groups bash -ec '
        skep-agent walls
        test "$(cat /proc/self/cgroup)" = 0::/given/init'
)

echo "== the host check"
modprobe loop # Without systemd, nothing creates /dev/loop-control to load the module on demand.
TMPDIR=$folder skep host check

echo "== a cluster"
mkdir "$folder/code"
echo 'def handle(p): return p.upper()' >"$folder/code/main.py"
cat >"$folder/code/skep.yaml" <<EOF
name: upper
runtime: python
handler: main.py:handle
snapshot: memory
scaling: {idle: 1s}
startup_timeout: 60s
timeout: 60s
EOF
offered() { skep snapshot list upper | grep -q offered; }
restored() { skep call upper --data again -o json | grep -qE '"origin": *"(restored|standby)"'; }
skep dev --agents 2 --detach --data "$folder/dev"
skep deploy "$folder/code"
test "$(skep call upper --data hello)" = HELLO
tries offered
tries restored
skep why upper | head -n 12
skep dev stop --data "$folder/dev"
test -z "$(find /sys/fs/cgroup -name 'skep*' -print -quit)"

# Some kernels kill at birth what is born elsewhere from a group that was killed once.
mkdir /sys/fs/cgroup/killed
echo 1 >/sys/fs/cgroup/killed/cgroup.kill
echo "$BASHPID" >/sys/fs/cgroup/killed/cgroup.procs
for test in cell_walls_test cell_run_test snapshot_engine_test; do
    echo "== $test"
    "$build/tests/$test"
done
