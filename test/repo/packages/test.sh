#!/usr/bin/env bash
# Tests the archives, the systemd units, the Containerfile and the Kubernetes manifests. Some tests need
# root on Linux. The first argument may select another part, and the others go to go test:
#
#   chart     installs, rolls out and scales the chart under a real control plane; needs root on Linux
#   release   lints the workflows, builds a release and uses its files; also needs buildah
#   32bit     runs a 32-bit client, and checks that it cannot embed a node; needs Linux on amd64
source "$(dirname "$0")/../../harness/suite.sh"

make --no-print-directory cross PLATFORMS="$(go env GOOS)/$(go env GOARCH)"
run() { go test -C test/repo/packages -count=1 -v "$@"; }
case ${1:-} in
chart)
	use_packaging_programs
	run -timeout 30m -run '^TestChart' "${@:2}"
	;;
release)
	use_packaging_programs
	run -timeout 30m -run '^TestRelease' "${@:2}"
	;;
32bit)
	run -run '^Test32Bit' "${@:2}"
	;;
*)
	lint_module test/repo/packages
	run -skip '^Test(Chart|Release|32Bit)' "$@" ./...
	;;
esac
