#!/usr/bin/env bash
# What clean.sh runs in a clean root, beside the four packages: they are installed, used as the manual says, and purged.
set -euo pipefail
trap 'echo "packages.sh:$LINENO: failed: $BASH_COMMAND" >&2; tail -n 20 /root/*.log >&2 || true' ERR
cd "$(dirname "$0")"
ours=(skep skep-scheduler skep-agent libskep-runner-dev)
units=(skep-scheduler skep-agent skep-web)

# tries COMMAND...: until it succeeds.
tries() {
    local end=$((SECONDS + 90))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 0.1
    done
}

# as_unit UNIT: becomes the unit's program, as the unit's user and with its folder. No systemd runs here.
as_unit() {
    local file=/lib/systemd/system/$1.service user folder command
    user=$(sed -n 's/^User=//p' "$file")
    folder=$(sed -n 's/^StateDirectory=//p' "$file")
    read -ra command < <(sed -n 's/^ExecStart=//p' "$file")
    [ -z "$folder" ] || install -d -o "${user:-root}" "/var/lib/$folder"
    exec setpriv --reuid "${user:-root}" --regid "${user:-root}" --clear-groups "${command[@]}" >"/root/$1.log" 2>&1
}

echo "== install"
apt-mark showmanual | xargs apt-mark auto >/dev/null
apt-get -y -q install ./skep_*.deb
{ skep dev --detach 2>&1 || true; } | grep "comes with the package skep-scheduler"
apt-get -y -q install ./*.deb
# Only what the packages depend on stays. curl runs on the scheduler's libraries.
apt-mark manual curl
apt-get -y -q -o APT::AutoRemove::RecommendsImportant=false -o APT::AutoRemove::SuggestsImportant=false autoremove
test -z "$(dpkg --verify "${ours[@]}")"
for file in man/man1/skep{,-call}.1.gz man/man8/skep-{scheduler,agent,web}.8.gz zsh/vendor-completions/_skep fish/vendor_completions.d/skep.fish \
    doc/{skep,skep-scheduler,skep-agent,libskep-runner-dev}/sbom.cdx.json \
    doc/skep-scheduler/{copyright,licenses/{libraft,libraft-source/README.md,LGPL-3,GPL-3}} doc/skep-agent/licenses/{libc6,nettle}-dev \
    ../lib/skep/runners/{skep-server-runner,skep_node_random.cjs,skep_runner.py,clients/{skep/{_caller/map,_client/client,_runner/web}.py,skep.mjs}} ../lib/skep/python/skep/__main__.py \
    ../include/skep_runner.h ../lib/libskep_runner.a; do
    test -s "/usr/share/$file"
done
dpkg-query -W -f '${Depends}' skep-scheduler | grep -q libllhttp || test -s /usr/share/doc/skep-scheduler/licenses/node-llhttp
bash -c '. /usr/share/bash-completion/completions/skep && complete -p skep'
for unit in "${units[@]}"; do
    test -f "/etc/systemd/system/multi-user.target.wants/$unit.service"
    test -f "$(sed -n 's/^Documentation=file://p' "/lib/systemd/system/$unit.service")"
done

echo "== skep dev"
cd /root
skep dev --detach | tee dev.log
skep deploy /usr/share/skep/examples/hello
test "$(skep call hello --data Ada)" = "hello, Ada"
test "$(bash -c "$(grep '^ *curl ' dev.log)")" = "hello, world"
skep deploy /usr/share/skep/examples/wordcount
skep call wordcount --data "one two"
mkdir upper
echo "def handle(payload): return payload.upper()" >upper/main.py
printf 'name: upper\nruntime: python\nhandler: main.py:handle\nsnapshot: memory\n' >upper/skep.yaml
skep deploy upper
test "$(skep call upper --data again)" = AGAIN
skep dev stop
test -z "$(find /sys/fs/cgroup -path "*/skep/*" -print -quit)"

echo "== the services' programs, with the samples"
skep ca init --cluster prod --dir ca
skep ca issue scheduler s1 --cluster prod --dir ca --out s1
skep ca issue user alice --cluster prod --dir ca --out alice
skep key create cluster.key
install -d /etc/skep
install -o skep -g skep -m 0600 s1/* ca/ca.key cluster.key /etc/skep
sed 's/10\.0\.0\.1/127.0.0.1/' /usr/share/doc/skep-scheduler/examples/scheduler.yaml >/etc/skep/scheduler.yaml
export SKEP_CONTEXTS=/root/contexts.yaml
install -m 0600 /dev/null "$SKEP_CONTEXTS"
echo 'contexts: [{name: prod, schedulers: ["127.0.0.1:7400"], ca: /root/alice/ca.crt, cert: /root/alice/cert.pem, key: /root/alice/key.pem}]' >"$SKEP_CONTEXTS"
as_unit skep-scheduler &
daemons=($!)
tries skep cluster status
skep ca token --role agent --name n1 >n1.token
skep-agent join --token-file n1.token --name n1 --data /var/lib/skep/agent --config-out /etc/skep/agent.yaml
sed 's/10\.0\.[01]\.1/127.0.0.1/; s/^# \([a-z]*: [{0-9]\)/\1/' /usr/share/doc/skep-agent/examples/agent.yaml >/etc/skep/agent.yaml
as_unit skep-agent &
daemons+=($!)
skep deploy /usr/share/skep/examples/hello --at-once
tries skep call hello --data Ada
skep node show n1 | grep nvme
skep ca token --role web --name localhost >web.token
skep-web join --token-file web.token --name localhost --data /var/lib/skep/web --config-out /etc/skep/web.yaml
chown -R skep-web: /var/lib/skep/web /etc/skep/web.yaml
sed 's/10\.0\.0\.1/127.0.0.1/; s/skep\.example\.com/localhost/' /usr/share/doc/skep-scheduler/examples/web.yaml >/etc/skep/web.yaml
as_unit skep-web &
daemons+=($!)
token=$(skep token create ci --role invoker --in default)
tries curl --fail --silent --cacert ca/ca.crt -H "Authorization: Bearer $token" -d Ada https://localhost:8443/api/v1/functions/hello/call
skep node drain n1 --wait
kill "${daemons[@]}"
wait "${daemons[@]}"

echo "== purge"
mapfile -t files < <(dpkg -L "${ours[@]}" | grep skep)
apt-get -y -q purge "${ours[@]}"
for file in "${files[@]}"; do
    test ! -e "$file"
done
test -z "$(find /etc/systemd -name 'skep*')"
# Keys and data are the operator's.
test -s /etc/skep/cluster.key
test -n "$(ls /var/lib/skep/scheduler)"
