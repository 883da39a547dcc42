#!/usr/bin/env bash
# What vm_systemd runs on a Debian that started with systemd: Skep installed, and a scheduler and an agent as services, set up by hand.
#
#     tests/vm/service.sh BUILD
set -euo pipefail
# shellcheck source=tests/vm/tries.sh
. "$(dirname "$0")/tries.sh"
build=$1
export SKEP_CONTEXTS=/root/contexts.yaml

say_logs() {
    systemctl --no-pager status skep-scheduler skep-agent || true
    journalctl --no-pager -u skep-scheduler -u skep-agent | tail -n 40
}
trap 'say_logs' ERR

echo "== installing"
cmake --install "$build" >/dev/null
systemd-sysusers
systemctl daemon-reload
cd /root
skep ca init --cluster prod --dir ca
skep ca issue scheduler s1 --cluster prod --dir ca --out s1
skep ca issue user alice --cluster prod --dir ca --out alice
skep key create cluster.key
install -d -m 0755 /etc/skep
install -o skep -g skep -m 0600 s1/ca.crt s1/cert.pem s1/key.pem ca/ca.key cluster.key /etc/skep
cat >/etc/skep/scheduler.yaml <<EOF
cluster: prod
id: s1
listen: 127.0.0.1:7400
access: {mode: enforce, root: [alice]}
data: /var/lib/skep/scheduler
ca: /etc/skep/ca.crt
cert: /etc/skep/cert.pem
key: /etc/skep/key.pem
ca_key: /etc/skep/ca.key
seal: {cluster_key: "file:/etc/skep/cluster.key"}
peers: [{id: s1, address: "127.0.0.1:7400"}]
backup: {to: "file:/srv/backups"}
EOF
install -d -o skep -g skep -m 0700 /srv/backups
install -d /etc/systemd/system/skep-scheduler.service.d
printf '[Service]\nReadWritePaths=/srv/backups\n' >/etc/systemd/system/skep-scheduler.service.d/override.conf
systemctl daemon-reload
cat >"$SKEP_CONTEXTS" <<EOF
current: prod
contexts: [{name: prod, schedulers: ["127.0.0.1:7400"], ca: /root/alice/ca.crt, cert: /root/alice/cert.pem, key: /root/alice/key.pem}]
EOF
chmod 0600 "$SKEP_CONTEXTS"

echo "== a scheduler"
systemctl enable --now skep-scheduler
tries skep cluster status
test "$(stat -c %U /var/lib/skep/scheduler)" = skep

echo "== an agent"
skep ca token --role agent --name n1 >n1.token
skep-agent join --token-file n1.token --name n1 --data /var/lib/skep/agent --config-out /etc/skep/agent.yaml
systemctl enable --now skep-agent
skep deploy /usr/local/share/skep/examples/wordcount
skep deploy /usr/local/share/skep/examples/hello
tries skep call hello --data Ada
skep call hello --data Ada
tries skep call wordcount --data "one two"

echo "== instances outlive their agent"
before=$(skep ps hello -o json)
systemctl restart skep-agent
same() { test "$(skep ps hello -o json | grep -o 'i-[0-9A-Z]*')" = "$(grep -o 'i-[0-9A-Z]*' <<<"$before")"; }
tries same
skep call hello --data again
test -z "$(journalctl --no-pager -u skep-agent | grep -E 'left-over|remains running')"
test "$(wc -l </sys/fs/cgroup/system.slice/skep-instances.service/cgroup.procs)" -gt 1 || test -d /sys/fs/cgroup/system.slice/skep-instances.service/skep

echo "== the first scheduled backup"
saved() { ls /srv/backups/*.skepbackup; }
tries saved
for unit in skep-agent skep-scheduler; do
    test "$(systemctl show -p NRestarts --value "$unit")" = 0
    test "$(systemctl show -p StartLimitIntervalUSec --value "$unit")" = 0
done

echo "== no more rights than they need"
systemd-analyze security --no-pager skep-scheduler | tail -n 1
systemctl stop skep-agent skep-scheduler
