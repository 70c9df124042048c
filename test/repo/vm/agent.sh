#!/bin/bash
# Runs in the guest. Reads scripts from a serial port, and responds to each with its exit code, a
# space and its output. A zero byte ends each message.
modprobe -a virtio_pci virtio_console
until [[ -e /dev/vport0p1 && -e /dev/vport0p2 ]]; do sleep 1; done
ln -s vport0p2 /dev/acknowledged
exec 3<>/dev/vport0p1
export HOME=/root PATH=$PATH:/mnt/bin/linux-amd64
cd /mnt || exit
while true; do
	if read -r -d '' script <&3; then
		output=$(timeout 3m bash -e -o pipefail -c "$script" 2>&1 3>&-)
		printf '%d %s\0' $? "$output" >&3
	else
		sleep 1 # the host is not connected
	fi
done
