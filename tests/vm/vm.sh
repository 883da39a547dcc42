#!/usr/bin/env bash
# Runs a command under Debian 12's own kernel: in a virtual machine that sees this one's files, as root, and has two processors, cgroup v2 and no
# network. What it writes is gone when it ends. The exit status is the command's; 124: it was not done in time.
#
#     tests/vm/vm.sh [--lean] [--steady] [--systemd] [--arm64] [--16k] SECONDS COMMAND [ARGUMENT...]
#
# With --systemd the machine starts as Debian does, and the command is one of its services; without, there is nothing but the command.
# With --lean it lacks the toolchains of this one: an agent looks at each of their files before its first snapshot, for minutes.
# With --steady it has one processor, and its clock counts instructions, so that a busy host causes no timeouts in it.
# With --arm64 it is an arm64 machine with the files of deploy/install-deps.sh --arm64. Of this machine's files it sees the source tree, and
# the directory SKEP_VM_SHARE if that is set. --16k is the same with pages of 16 KiB, on Debian 13's kernel.
#
# The processor is emulated (SKEP_VM_ACCEL=kvm: not), since KVM does not work in every virtual machine: all takes many times as long.
# SKEP_VM_MEMORY sets its memory; the default is 4G.
# SKEP_VM_CPU sets qemu's processor. On arm64 the default has SVE and pointer authentication; neoverse-n1 has neither, and is faster.
# qemu, the kernel and the rest come from deploy/install-deps.sh --dev.
set -euo pipefail
kernel=/var/cache/skep-kernel
pages=
systemd=false
hidden=()
processors=(-smp 2)
root= # the directory with the machine's files, unless they are this machine's
while [[ $1 == --* ]]; do
    case "$1" in
    --lean)
        hidden=(/usr/local/{cuda*,lib/node_modules} /usr/lib/{jvm,libreoffice,node_modules} /usr/share/{java,nodejs}
            /usr/lib/python3/dist-packages/{awscli,mypy,mypyc,nltk})
        ;;
    --steady) [ "${SKEP_VM_ACCEL:-tcg}" != tcg ] || processors=(-smp 1 -icount shift=0) ;;
    --systemd) systemd=true ;;
    --arm64) root=/var/cache/skep-arm64/root ;;
    --16k) root=/var/cache/skep-arm64/root pages=-16k ;;
    *)
        echo "vm: unknown option $1" >&2
        exit 2
        ;;
    esac
    shift
done
seconds=$1
shift

architecture=$(uname -m)
install_option=--dev
if [ -n "$root" ]; then
    architecture=aarch64
    install_option=--arm64
    kernel=/var/cache/skep-arm64/kernel$pages
fi
if [ "$architecture" = aarch64 ]; then
    board=(-machine 'virt,gic-version=max' -cpu "${SKEP_VM_CPU:-max,pauth-impdef=on,sve-max-vq=2}" -device virtio-rng-pci)
    console=ttyAMA0
else
    board=(-cpu "${SKEP_VM_CPU:-max}")
    console=ttyS0
fi

if [ "$(id -u)" -ne 0 ] || ! command -v "qemu-system-$architecture" >/dev/null || [ ! -d "$kernel" ]; then
    echo "SKIP vm: needs root, and what deploy/install-deps.sh $install_option installs"
    exit 77
fi
folder=$(mktemp -d /var/tmp/skep-vm.XXXXXX)
machine=
trap 'kill $machine 2>/dev/null || true; rm -rf "$folder"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# The first files: busybox, the modules in the order in which they go in, and what starts the command.
version=$(ls "$kernel/lib/modules")
first=$folder/first
mkdir -p "$first"/{bin,proc,sys,dev,modules,host,disk,root}
shared=()
if [ -n "$root" ]; then
    install "$root/usr/bin/busybox" "$first/bin/busybox"
    shared=("$(realpath "$(dirname "$0")/../..")" "$kernel" "$folder" ${SKEP_VM_SHARE:+"$(realpath "$SKEP_VM_SHARE")"})
else
    install "$(command -v busybox)" "$first/bin/busybox"
    for file in $(ldd "$(command -v busybox)" | grep -o '/[^ ]*'); do
        install -D "$file" "$first$file"
    done
fi
for module in virtio_pci virtio_blk virtio_rng 9p 9pnet_virtio ext4 overlay; do
    modprobe -d "$kernel" -S "$version" --show-depends "$module"
done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' >"$folder/modules"
while read -r module; do
    name=$(basename "$module" .xz)
    xz -dcf "$module" >"$first/modules/$name"
    echo "/modules/$name" >>"$first/list"
done <"$folder/modules"
cat >"$first/init" <<EOF
#!/bin/busybox sh
exec /bin/busybox sh -e /start
EOF
cat >"$first/start" <<EOF
b=/bin/busybox
\$b mount -t proc proc /proc
\$b mount -t sysfs sys /sys
\$b mount -t devtmpfs dev /dev
while read -r module; do \$b insmod \$module; done </list
\$b mount -t 9p -o trans=virtio,version=9p2000.L,cache=loose,ro,msize=512000 host /host
\$b mount -t ext4 /dev/vda /disk
\$b mkdir -p /disk/changes/usr/lib/python3/dist-packages /disk/changes/usr/local/lib /disk/changes/usr/share /disk/work
for path in ${hidden[*]}; do \$b mknod "/disk/changes\$path" c 0 0; done # as if deleted
\$b mount -t overlay -o lowerdir=/host$root,upperdir=/disk/changes,workdir=/disk/work root /root
if [ -n "$root" ]; then
    for path in /tmp /var/tmp; do \$b mkdir -p -m 1777 /disk\$path && \$b mount --bind /disk\$path /root\$path; done
fi
for path in ${shared[*]@Q}; do
    layer=\$(\$b mktemp -d /disk/shared.XXXXXX)
    \$b mkdir -p \$layer/changes \$layer/work "/root\$path"
    \$b mount -t overlay -o "lowerdir=/host\$path,upperdir=\$layer/changes,workdir=\$layer/work" shared "/root\$path"
done
for i in proc sys dev; do \$b mount --move /\$i /root/\$i; done
exec \$b switch_root /root /bin/bash $folder/begin
EOF
chmod +x "$first/init"
(cd "$first" && find . | busybox cpio -o -H newc 2>/dev/null | gzip -1) >"$folder/initrd"
truncate -s 16G "$folder/disk"
mke2fs -q -t ext4 "$folder/disk"

cat >"$folder/command" <<EOF
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/var/cache/skep-toolchain/bin HOME=/root LANG=C.UTF-8
ip link set lo up
cd $(printf %q "$PWD")
status=0
setsid$(printf ' %q' "$@") </dev/null >/dev/$console 2>&1 || status=\$?
printf '\nvm: exit %d\n' "\$status" >/dev/$console
echo 1 >/proc/sys/kernel/sysrq
echo o >/proc/sysrq-trigger
sleep 60
EOF
cat >"$folder/service" <<EOF
[Unit]
Wants=basic.target
After=basic.target
[Service]
ExecStart=/bin/bash $folder/command
EOF
cat >"$folder/begin" <<EOF
mkdir -p /lib/modules
mount --bind $kernel/lib/modules /lib/modules
if $systemd; then
    rm -f /etc/fstab /etc/machine-id
    # Nothing that this machine has installed starts, goes through all its files, or waits for a network.
    for unit in systemd-tmpfiles-setup.service timers.target networking.service ifupdown-wait-online.service \
        systemd-networkd-wait-online.service NetworkManager-wait-online.service; do
        ln -sf /dev/null /etc/systemd/system/\$unit
    done
    cp $folder/service /etc/systemd/system/vm.service
    exec /lib/systemd/systemd --unit=vm.service
fi
mkdir -p /dev/pts /dev/shm
mount -t devpts pts /dev/pts
mount -t tmpfs shm /dev/shm
mount -t tmpfs run /run
mount -t cgroup2 cgroup /sys/fs/cgroup
ln -sf /proc/self/fd /dev/fd
ln -sf /proc/self/fd/0 /dev/stdin
ln -sf /proc/self/fd/1 /dev/stdout
ln -sf /proc/self/fd/2 /dev/stderr
. $folder/command
EOF

# In the background: a signal is heard at once then, and ends the machine.
qemu() {
    exec timeout --kill-after 5 "$seconds" "qemu-system-$architecture" -accel "${SKEP_VM_ACCEL:-tcg}" "${board[@]}" "${processors[@]}" -m "${SKEP_VM_MEMORY:-4G}" \
        -nodefaults -nic none -no-reboot -display none -serial stdio -kernel "$(ls "$kernel"/boot/vmlinuz-*)" -initrd "$folder/initrd" \
        -append "console=$console quiet loglevel=1 panic=-1 systemd.show_status=false" \
        -fsdev local,id=host,path=/,security_model=none,readonly=on,multidevs=remap -device virtio-9p-pci,fsdev=host,mount_tag=host \
        -drive "file=$folder/disk,if=none,id=disk,format=raw,cache=unsafe" -device virtio-blk-pci,drive=disk </dev/null
}
qemu > >(sed -u 's|\r||g' | tee "$folder/said") 2>&1 &
machine=$!
status=0
wait "$machine" || status=$?
machine=
wait # for the last words
said=$(sed -n 's/^vm: exit \([0-9]*\)$/\1/p' "$folder/said" | tail -n 1)
if [ -z "$said" ]; then
    echo "vm: it ended before the command did" >&2
    exit "$([ "$status" -ne 0 ] && echo "$status" || echo 1)"
fi
exit "$said"
