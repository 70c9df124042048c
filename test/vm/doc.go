// Package vm runs the systemd units, the container image and the Compose file in a Debian 12 guest,
// with the commands of docs/operate/packages.md. QEMU emulates the guest's one CPU, and gives it no
// network device. The test sends it shell scripts through a serial port.
//
// `make test-vm` needs Linux on amd64, and Debian's qemu-system-x86, mmdebstrap and e2fsprogs. The
// first run also needs root and a Debian mirror, to build the guest's image in ~/.cache/kvd. Delete
// that directory to get newer packages.
//
// Each subtest also runs alone, for example with ARGS="-run VM/Systemd/PowerOff". ARGS=-hold=10m
// keeps the guest running after a failure, and prints how to run commands in it.
// KVD_TEST_BINARIES=DIR tests other static binaries, with the Go client of this source tree.
//
// A power-off kills QEMU. That loses the guest's page cache, but nothing that reached its disk.
package vm
