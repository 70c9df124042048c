# shellcheck shell=bash
# The script of each suite sources this file. It then stops at the first error, runs in the root of the
# repository, and compiles without cgo, as the Makefile does.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export CGO_ENABLED=${CGO_ENABLED:-0}
bin=$PWD/bin

# lint_module DIR lints a nested module, which ./... does not include.
lint_module() {
	local staticcheck
	staticcheck=$(go tool -modfile=tools/go.mod -n staticcheck)
	go vet -C "$1" ./...
	(cd "$1" && "$staticcheck" ./...)
}

# build_etcd DIR builds the real etcd.
build_etcd() { go build -C test/compat/etcd/suite -o "$1/etcd" go.etcd.io/etcd/server/v3; }

# build_kvd_as_etcd DIR builds kvd under the name etcd.
build_kvd_as_etcd() { go build -tags invariants -o "$1/etcd" ./cmd/kvd; }

build_etcdctl() { go build -C test/compat/etcd -o "$1/" go.etcd.io/etcd/etcdctl/v3; }

build_etcdutl() { go build -C bench/etcd -o "$1/" go.etcd.io/etcd/etcdutl/v3; }

# use_packaging_programs puts the programs of packaging/environment.yml on the PATH. It installs them
# unless the directory PACKAGING exists.
use_packaging_programs() {
	local prefix=${PACKAGING:-$bin/_packaging}
	[[ -d $prefix ]] || micromamba create --yes --quiet --prefix "$prefix" --file packaging/environment.yml
	PATH=$prefix/bin:$PATH
}
