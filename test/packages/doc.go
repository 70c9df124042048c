// Package packages tests what is in packaging/, as far as that can be done without a container engine, a Kubernetes
// cluster or a running systemd. `make test-packages` builds the binaries and runs it.
//
//	dist_test.go              the archives
//	manifests_test.go         the manifests, decoded into Kubernetes' own types
//	systemd_linux_test.go     the unit, and how a real node ends under it
//	image_linux_test.go       the Containerfile, laid out in a folder and run by chroot
//	statefulset_linux_test.go the life of the StatefulSet; pod_linux_test.go plays the kubelet, dns_linux_test.go the DNS
//	network_linux_test.go     a network namespace with a loopback interface only, where the packages' fixed ports are free
//
// It is a module of its own, so that k8s.io/api is no dependency of kvd.
package packages
