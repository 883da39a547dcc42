#!/usr/bin/env bash
# A cache, its growth while it is mounted, a scratch disk and a directory. Growth needs CAP_SYS_RESOURCE, which containers may lack.
#
#     tests/vm/volumes.sh BUILD
set -euo pipefail
# shellcheck source=tests/vm/tries.sh
. "$(dirname "$0")/tries.sh"
export PATH=$1/bin:$PATH
folder=$(mktemp -d)
modprobe loop

# deploy NAME KEYS: a function that runs its input as a shell script.
deploy() {
    mkdir "$folder/$1"
    printf '%s\n' "name: $1" 'command: [/bin/sh]' 'startup_timeout: 120s' 'timeout: 120s' 'scaling: {idle: 1h}' "$2" >"$folder/$1/skep.yaml"
    skep deploy --no-trial "$folder/$1"
}
offered() { [[ $(skep node show n1) == *'team (writable)'* ]]; }

# The machine's root is an overlay, which has no ID-mapped mounts.
mke2fs -q -t ext4 -E root_owner=61235:61235 "$folder/team.img" 16M
mkdir "$folder/team"
mount -o loop "$folder/team.img" "$folder/team"
skep dev --no-web --restart --detach --data "$folder/dev"
skep setting set isolation.interval 0s
echo "directories: {team: {path: $folder/team, namespaces: [default], write: yes}}" >>"$folder/dev/n1/config.yaml"
kill -KILL "$(skep dev status --data "$folder/dev" | awk '$1 == "n1" { print $3 }')"
tries offered

deploy small 'volumes: {/c: {cache: weights, size: 16Mi}}'
skep call small --data 'echo kept >/c/f && ! fallocate -l 20M /c/big && rm /c/big'
deploy large 'volumes: {/c: {cache: weights, size: 200Mi}, /d: {directory: team, write: yes}}
resources: {disk: 16Mi}'
test "$(skep call large --data 'fallocate -l 150M /c/big && cat /c/f')" = kept
test "$(skep call small --data 'stat -c %s /c/big')" = $((150 << 20))
skep call large --data 'fallocate -l 8M /scratch/f && ! fallocate -l 20M /scratch/f'
skep call large --data 'touch /d/f && chmod 750 /d/f && ! chmod u+s /d/f'
test "$(stat -c '%u %a' "$folder/team/f")" = "61235 750"
skep dev stop --data "$folder/dev"
test "$(losetup --noheadings --output BACK-FILE)" = "$folder/team.img"
