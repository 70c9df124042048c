#!/usr/bin/env bash
# Runs the systemd units, the image, the Compose file and the chart in an emulated Debian machine. doc.go
# lists what to install. The arguments go to go test, as in -run VM/Docker or -run Kubernetes.
source "$(dirname "$0")/../../harness/suite.sh"

use_packaging_programs
if [[ -z ${KVD_TEST_BINARIES:-} ]]; then
	make --no-print-directory cross PLATFORMS=linux/amd64
fi
KVD_TEST_BINARIES=$(cd "${KVD_TEST_BINARIES:-$bin/linux-amd64}" && pwd)
export KVD_TEST_BINARIES CGO_ENABLED=0
go test -tags invariants -vet=off -count=1 -timeout 3h -v ./test/repo/vm -vm "$@"
