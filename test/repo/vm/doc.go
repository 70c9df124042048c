// Package vm runs the systemd units, the container image, the Compose file and the Helm chart in a
// Debian 12 guest, with the commands of docs/operate/packages.md and docs/operate/kubernetes.md. QEMU
// emulates the guest's one CPU. The test sends it shell scripts through a serial port.
//
// TestVM gives the guest no network device. In TestKubernetes, the guest runs a kubelet, kube-proxy
// and containerd, and has a disk for each volume. The control plane and CoreDNS run on the host, in
// a network namespace that has only the link to the guest. No image comes from a registry.
//
// test.sh needs Linux on amd64, and Debian's qemu-system-x86, mmdebstrap and e2fsprogs. The
// first run also needs root and a Debian mirror, to build the guest's image in ~/.cache/kvd. Delete
// that directory to get newer packages. TestKubernetes always needs root, and also buildah, iproute2
// and curl. micromamba installs the programs of packaging/environment.yml for it, unless
// PACKAGING=DIR names a directory that exists. Delete bin/_packaging if it lacks one of them.
//
// Each subtest of TestVM also runs alone, for example with -run VM/Systemd/PowerOff. Those of
// TestKubernetes build on each other. -hold=10m keeps the guest running after a failure, and
// prints how to run commands in it. KVD_TEST_BINARIES=DIR tests other static binaries, with the Go
// client of this source tree.
//
// A power-off kills QEMU. That loses the guest's page cache, but nothing that reached its disk.
package vm
