// Package packages tests the files in packaging/, as far as possible without a container engine, a
// kubelet or a running systemd. test.sh builds the binaries and runs the tests.
//
//	dist_test.go              the release archives and `make install`
//	manifests_test.go         the manifests, decoded into the Kubernetes API types
//	systemd_linux_test.go     the systemd unit, and the exit codes of a real node
//	image_linux_test.go       the Containerfile, laid out in a directory and run with chroot
//	statefulset_linux_test.go the life cycle of the StatefulSet
//	chart_linux_test.go       the chart under Helm and a control plane, for `test.sh chart`
//	release_linux_test.go     the files of `make release`, for `test.sh release`
//	plane_linux_test.go       Kubernetes' API server, controller manager and scheduler
//	kubelet_linux_test.go     a stand-in for the kubelets of that control plane
//	pod_linux_test.go         a stand-in for the container runtime
//	dns_linux_test.go         a stand-in for cluster DNS
//	network_linux_test.go     a loopback-only network namespace, in which the fixed ports are free
//
// This is a separate module, so that kvd does not depend on k8s.io/api.
package packages
