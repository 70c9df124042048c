#!/bin/bash
# Builds the guest's disk and kernel unless they are cached, and prints their directory. The image
# contains nothing of kvd, so only a change to this script outdates it.
set -euo pipefail
umask 022
cache=${XDG_CACHE_HOME:-$HOME/.cache}/kvd/vm-$(sha256sum <"$0" | cut -c 1-12)
echo "$cache"
exec >&2
[[ ! -d $cache ]] || exit 0
[[ $EUID == 0 ]] || { echo "building the guest's image needs root"; exit 1; }

mkdir -p "${cache%/*}"
work=$(mktemp -d "$cache.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
root=$work/root

# The cloud kernel has NVMe and ext4 built in, so the initramfs that it depends on is never generated.
# Docker starts no container without apparmor. It brings containerd, which the kubelet also uses.
mmdebstrap --variant=essential --architectures=amd64 \
	--include=linux-image-cloud-amd64,tiny-initramfs,systemd-sysv,dbus,docker.io,docker-compose,apparmor,lxcfs,curl \
	--include=containernetworking-plugins,iproute2,e2fsprogs \
	--dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
	--essential-hook='chroot "$1" dpkg-divert --no-rename /usr/sbin/mktirfs' \
	--essential-hook='ln -s /bin/true "$1/usr/sbin/mktirfs"' \
	bookworm "$root"

echo guest >"$root/etc/hostname"
echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
: >"$root/etc/resolv.conf"
cat >"$root/etc/systemd/system/agent.service" <<UNIT
[Service]
ExecStartPre=mount -o ro /dev/nvme0n2 /mnt
ExecStart=bash /mnt/agent.sh
StandardOutput=journal+console
[Install]
WantedBy=multi-user.target
UNIT
chroot "$root" systemctl enable agent
# The tests start what they need, because emulation makes every service expensive.
chroot "$root" systemctl disable docker containerd lxcfs apparmor
chroot "$root" systemctl mask getty.target timers.target

mkdir "$work/out"
cp "$root"/boot/vmlinuz-* "$work/out/kernel"
mke2fs -q -t ext4 -d "$root" "$work/out/disk" 16G
mv -T "$work/out" "$cache"
