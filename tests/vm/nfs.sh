#!/usr/bin/env bash
# Who owns the files of shared volumes on the kernel's NFS server, with its default export options and with others.
#
#     tests/vm/nfs.sh BUILD            in the virtual machine: tests/vm/vm.sh --lean --steady 2400 bash tests/vm/nfs.sh BUILD
#     tests/vm/nfs.sh BUILD --ramfs    in a mount namespace; like NFS with no_root_squash, ramfs has no ID-mapped mounts
# shellcheck disable=SC2016 # Quoted scripts run in functions.
set -Eeuo pipefail
here=$(dirname "$(realpath "$0")")
# shellcheck source=tests/vm/tries.sh
. "$here/tries.sh"
export PATH=$1/bin:$PATH
server=/var/cache/skep-nfs/usr/sbin
imitated=false
[ "${2:-}" != --ramfs ] || imitated=true
if [ "$(id -u)" -ne 0 ] || { ! $imitated && [ ! -d "$server" ]; }; then
    echo "SKIP nfs: needs root, and what deploy/install-deps.sh --projects installs"
    exit 77
fi
folder=$(mktemp -d)
chmod 755 "$folder"
cd "$folder"
export SKEP_CONTEXTS=$folder/contexts.yaml
finish() {
    skep dev stop --data "$folder/disk/dev" || true
    ! $imitated || umount -l "$folder/mount/plain"
    ! $imitated || rm -rf "$folder"
}
trap finish EXIT
trap 'echo "failed in line $LINENO, called from ${BASH_LINENO[*]}" >&2' ERR

# deploy NAME KEY...: a function that runs its input as a shell script.
deploy() {
    mkdir -p "code/$1"
    printf '%s\n' "name: $1" 'command: [/bin/sh, -e]' 'startup_timeout: 200s' 'timeout: 200s' 'scaling: {idle: 1h}' \
        'resources: {cpu: [50m, 2], memory: 128Mi}' "${@:2}" >"code/$1/skep.yaml"
    skep deploy --no-trial "code/$1"
}
# same EXPECTED COMMAND...
same() {
    local said
    said=$("${@:2}")
    [ "$said" = "$1" ] || { echo "expected: $1; got: $said" >&2 && false; }
}
# refused PATTERN COMMAND...
refused() {
    local said
    if said=$("${@:2}" 2>&1) || ! grep -E "$1" <<<"$said"; then
        echo "expected a failure with: $1; got: $said" >&2
        false
    fi
}
# A commit needs files that belong to the function, and changes the files of the earlier commits.
commit='export HOME=/tmp; cd /v; git init -q --template= -b main repository; cd repository; id -u >>log; chmod 600 log; git add log
git -c user.name=a -c user.email=a@example.com commit -qm next; git status --porcelain; test -O log; test -G log; tail -n 1 log'
offered() { [ "$(skep node show n1 -o json | grep -c '"shared_volumes": *"available"')$(skep node show n2 -o json | grep -c '"shared_volumes": *"available"')" = 11 ]; }
share() {
    skep setting set volumes.shared "$folder/mount/$1"
    sleep 3 # A node's last report is of the former directory.
    tries offered
}

echo "== the filesystems"
mkdir -p disk exports mount/plain
if $imitated; then
    mount -t ramfs export mount/plain
    exports=mount
else
    modprobe -a loop erofs nfsd nfsv4
    mount --bind /var/cache/skep-runsc/usr/bin/runsc /usr/bin/runsc # Debian 12's cannot create git's read-only files on NFS.
    mke2fs -q -t ext4 exports.img 128M
    mount -o loop exports.img exports
    exports=exports
    mkdir -p exports/{plain,trusting,squashing} mount/{trusting,squashing} /var/lib/nfs/v4recovery
    chown 1000:1000 exports/squashing
    for name in plain trusting squashing; do
        mount --bind "exports/$name" "exports/$name" # The server enters another export only at a mount point.
    done
    touch /var/lib/nfs/etab
    mount -t nfsd nfsd /proc/fs/nfsd
    printf '%s 127.0.0.1(no_subtree_check,%s)\n' "$folder/exports" fsid=0,ro "$folder/exports/plain" fsid=1,rw \
        "$folder/exports/trusting" fsid=2,rw,no_root_squash "$folder/exports/squashing" fsid=3,rw,all_squash,anonuid=1000,anongid=1000 >/etc/exports
    "$server/exportfs" -a
    "$server/rpc.mountd" --no-nfs-version 3 --manage-gids
    "$server/rpc.nfsd" --no-nfs-version 3 --host 127.0.0.1 --grace-time 10
    for name in plain trusting squashing; do
        mount -i -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,lookupcache=positive,nosharecache "127.0.0.1:/$name" "mount/$name"
    done
    mke2fs -q -t ext4 disk.img 2G # The machine's root is an overlay, which has no ID-mapped mounts.
    mount -o loop disk.img disk
fi
skep dev --no-web --agents 2 --detach --data "$folder/disk/dev"
skep setting set isolation.interval 0s
skep setting set builder.disk 256Mi
for top in "$exports"/{plain,trusting,squashing}; do
    [ ! -d "$top" ] || skep cluster status | awk '/^cluster id/ {print $3}' >"$top/.skep"
done
share plain
if ! $imitated; then
    echo "== a top directory of root"
    refused 'not writable; on the file server, run chown nobody' skep volume check
    refused 'not permitted' chown nobody mount/plain
    chown nobody exports/plain
fi

echo "== the check"
skep volume check | tee check
same 8 grep -cE ' ok *$' check

echo "== handlers on two nodes"
volume='volumes: {/v: {shared: data}}'
deploy one "$volume" 'placement: {require: {node: n1}}'
deploy two "$volume" 'placement: {require: {node: n2}}'
same 1000 skep call one --data "$commit"
same 1000 skep call two --data "$commit"
echo put | skep volume put data - /note
skep call one --data 'echo more >>/v/note; chmod 600 /v/note'
same $'put\nmore' skep volume get data /note -

echo "== images"
programs=(/bin/{sh,git,id,chmod,stat,tail,grep,touch})
# shellcheck disable=SC2046 # Each library is a word.
tar -chf root.tar -C / $( (printf '%s\n' "${programs[@]}" && ldd "${programs[@]}" | grep -oP '\S+(?= \()' | grep ^/) | sort -u | cut -c2-)
PYTHONPATH=$here/../lib python3 -B -c 'from debian_images import *
for name, user in ("root", "0"), ("user", "33:44"):
    write_image(name, "root.tar", {"home": directory(0o755, 33, 44), "srv": directory()}, User=user)'
skep image import root root
skep image import user user
deploy root "$volume" 'image: root' 'root: writable'
deploy user 'volumes: {/v: {shared: data}, /c: {cache: tools, size: 16Mi}}' 'image: user' 'root: writable'
skep call one --data 'chmod 700 /v' # as PostgreSQL does; a squashed root cannot enter it
same 0 skep call root --data "touch /srv/new; $commit"
skep call one --data 'chmod 777 /v'
same 33 skep call user --data "touch /home/new /c/new; test ! -w /srv; $commit"
skep exec --save-as kept user -- touch /home/kept </dev/null
same $'33:44\n0:0' skep exec --saved kept root -- stat -c %u:%g /home/kept /srv </dev/null

echo "== gVisor"
deploy guarded "$volume" 'isolation: gvisor'
deploy guarded-user 'volumes: {/v: {shared: data}, /c: {cache: tools, size: 16Mi}}' 'isolation: gvisor' 'image: user' 'root: writable'
same 0 skep call guarded --data "grep -q 'CapEff:.0*$' /proc/self/status; $commit"
same 0 skep call guarded-user --data "touch /home/new /c/new; test ! -w /srv; $commit"
skep exec --save-as guarded guarded-user -- touch /home/kept </dev/null
same $'33:44\n0:0' skep exec --saved guarded root -- stat -c %u:%g /home/kept /srv </dev/null
same 1000 skep call one --data "$commit"

echo "== a build step"
deploy built "$volume" 'image: root' "build: {steps: [{run: 'echo step >>/w/note; touch /srv/built', volumes: {/w: data}}]}"
same $'step\n0:0' skep call built --data 'tail -n 1 /v/note; stat -c %u:%g /srv/built'

echo "== a private subdirectory"
deploy box 'volumes: {/v: {shared: data, subdirectory: required}}' 'sandbox: {max: 2}' 'isolation: cell'
same 1000 skep exec --subdirectory ann box -- sh -ec "test ! -e /v/note; $commit" </dev/null
same 1000 skep call two --data "${commit/cd \/v/cd /v/ann}"

echo "== memory snapshots"
# snapshot NAME KEY...: the function keeps a file open in a directory that a squashed root cannot enter.
snapshot() {
    mkdir "code/$1"
    printf '%s\n' 'import os' 'os.makedirs("/v/private", 0o700, exist_ok=True)' 'open("/v/private/words", "a").close()' 'words = open("/v/private/words")' \
        'open("/tmp/own", "w").close()' 'def handle(_):' '    open("/v/note", "a").close()' \
        '    return {os.stat(file).st_uid for file in (words.fileno(), "/tmp/own")} == {os.getuid()}' >"code/$1/main.py"
    printf '%s\n' "name: $1" 'runtime: python' 'handler: main.py:handle' 'snapshot: memory' 'scaling: {idle: 1s}' 'startup_timeout: 200s' 'timeout: 200s' \
        "$volume" "${@:2}" >"code/$1/skep.yaml"
    skep deploy --no-trial "code/$1"
    tries restored "$1" || { skep snapshot why "$1" && false; }
    same true skep call "$1"
}
restored() { sleep 2 && skep call "$1" -o json | grep -E '"origin": *"(restored|standby)"'; }
snapshot warm
if $imitated; then # An image with Python takes too long in the virtual machine.
    # shellcheck disable=SC2046 # Each library is a word.
    tar -chf python.tar -C / --exclude={'config-*',test,idlelib,lib2to3,ensurepip,pydoc_data} --exclude=sitecustomize.py usr/bin/python3 "$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__)[1:])')" \
        $(ldd /usr/bin/python3 | grep -oP '\S+(?= \()' | grep ^/ | cut -c2-)
    PYTHONPATH=$here/../lib python3 -B -c 'from debian_images import *; write_image("python", "python.tar", User="33:44")'
    skep image import python python
    snapshot warm-root 'image: python' 'root: writable'
fi

echo "== each namespace has its own user"
host_user() { skep call "$1" --data 'read -r _ id _ </proc/self/uid_map; echo $id'; }
id=$(host_user one)
same "$id" host_user two
same "$id" stat -c %u "$exports"/plain/default.*/data/note
for round in 1 2; do
    tries skep namespace create shop
    deploy shop/f "$volume"
    host_user shop/f >"user.$round"
    same "" skep call shop/f --data 'ls /v; touch /v/old'
    skep function delete shop/f --yes
    tries skep namespace delete shop --yes
done
same 3 eval '(echo "$id"; cat user.1 user.2) | sort -u | wc -l'
tries skep namespace create shop
deploy shop/f "$volume"
skep volume put shop/data - /note </dev/null
taken=$(find "$exports/plain" -maxdepth 1 -name 'shop.*' | sort | tail -n 1)
chown -R "$id:$id" "$taken"
refused 'has the user of another namespace' skep call shop/f --data true

if ! $imitated; then
    echo "== no_root_squash"
    share trusting
    skep volume check | tee check
    same 8 grep -cE ' ok *$' check

    echo "== all_squash"
    old=exports/squashing/$(basename exports/plain/default.*)
    install -d -o 1000 -g 1000 -m 700 "$old"
    install -d -o 1000 -g 1000 -m 777 "$old/data"
    echo old >note
    install -o 1000 -g 1000 -m 644 note "$old/data/note"
    share squashing
    skep volume check | tee check
    grep -q '^ownership.*warning.*safe.directory' check
    deploy later "$volume"
    same $'old\nnew' skep call later --data 'echo new >>/v/note; cat /v/note'
    skep volume put shop/data - /note </dev/null
    same '1000 700' stat -c '%u %a' exports/squashing/shop.*
fi
