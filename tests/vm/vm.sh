#!/usr/bin/env bash
# Runs a command under Debian 12's own kernel: in a virtual machine that sees this one's files, as root, and has two processors, cgroup v2 and no
# network. What it writes is gone when it ends. The exit status is the command's; 124: it was not done in time.
#
#     tests/vm/vm.sh [--lean] [--steady] [--systemd] SECONDS COMMAND [ARGUMENT...]
#
# With --systemd the machine starts as Debian does, and the command is one of its services; without, there is nothing but the command.
# With --lean it lacks the toolchains of this one: an agent looks at each of their files before its first snapshot, for minutes.
# With --steady it has one processor, and its clock counts instructions, so that a busy host causes no timeouts in it.
#
# The processor is emulated (SKEP_VM_ACCEL=kvm: not), since KVM does not work in every virtual machine: all takes many times as long.
# SKEP_VM_MEMORY sets its memory; the default is 4G.
# qemu, the kernel and the rest come from deploy/install-deps.sh --dev.
set -euo pipefail
kernel=/var/cache/skep-kernel
systemd=false
hidden=()
if [ "$1" = --lean ]; then
    hidden=(/usr/local/cuda* /usr/lib/{jvm,libreoffice,node_modules} /usr/share/{java,nodejs})
    shift
fi
processors=(-smp 2)
if [ "$1" = --steady ]; then
    [ "${SKEP_VM_ACCEL:-tcg}" != tcg ] || processors=(-smp 1 -icount shift=0)
    shift
fi
if [ "$1" = --systemd ]; then
    systemd=true
    shift
fi
seconds=$1
shift

if [ "$(id -u)" -ne 0 ] || ! command -v qemu-system-x86_64 >/dev/null || [ ! -d "$kernel" ]; then
    echo "SKIP vm: needs root, and what deploy/install-deps.sh --dev installs"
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
for file in "$(command -v busybox)" $(ldd "$(command -v busybox)" | grep -o '/[^ ]*'); do
    install -D "$file" "$first$file"
done
for module in virtio_pci virtio_blk 9p 9pnet_virtio ext4 overlay; do
    modprobe -d "$kernel" -S "$version" --show-depends "$module"
done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' >"$folder/modules"
while read -r module; do
    cp "$module" "$first/modules"
    echo "/modules/${module##*/}" >>"$first/list"
done <"$folder/modules"
cat >"$first/init" <<EOF
#!$(command -v busybox) sh
exec $(command -v busybox) sh -e /start
EOF
cat >"$first/start" <<EOF
b=$(command -v busybox)
\$b mount -t proc proc /proc
\$b mount -t sysfs sys /sys
\$b mount -t devtmpfs dev /dev
while read -r module; do \$b insmod \$module; done </list
\$b mount -t 9p -o trans=virtio,version=9p2000.L,cache=loose,ro,msize=512000 host /host
\$b mount -t ext4 /dev/vda /disk
\$b mkdir -p /disk/changes/usr/lib /disk/changes/usr/local /disk/changes/usr/share /disk/work
for path in ${hidden[*]}; do \$b mknod "/disk/changes\$path" c 0 0; done # as if deleted
\$b mount -t overlay -o lowerdir=/host,upperdir=/disk/changes,workdir=/disk/work root /root
for i in proc sys dev; do \$b mount --move /\$i /root/\$i; done
exec \$b switch_root /root /bin/bash $folder/begin
EOF
chmod +x "$first/init"
(cd "$first" && find . | busybox cpio -o -H newc 2>/dev/null | gzip -1) >"$folder/initrd"
truncate -s 16G "$folder/disk"
mke2fs -q -t ext4 "$folder/disk"

cat >"$folder/command" <<EOF
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8
ip link set lo up
cd $(printf %q "$PWD")
status=0
setsid$(printf ' %q' "$@") </dev/null >/dev/ttyS0 2>&1 || status=\$?
printf '\nvm: exit %d\n' "\$status" >/dev/ttyS0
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
. $folder/command
EOF

# In the background: a signal is heard at once then, and ends the machine.
qemu() {
    exec timeout --kill-after 5 "$seconds" qemu-system-x86_64 -accel "${SKEP_VM_ACCEL:-tcg}" -cpu max "${processors[@]}" -m "${SKEP_VM_MEMORY:-4G}" \
        -nodefaults -no-reboot -display none -serial stdio -kernel "$(ls "$kernel"/boot/vmlinuz-*)" -initrd "$folder/initrd" \
        -append "console=ttyS0 quiet loglevel=1 panic=-1 systemd.show_status=false" \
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
