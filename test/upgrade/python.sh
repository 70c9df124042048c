#!/usr/bin/env bash
# Runs the Python tests of a release against the server in KVD_TEST_BINARIES: first with the released
# package, and then with the package of this tree. The arguments are passed to pytest.
set -euo pipefail
release=608f5775e3cf262ca4e4570b9edb83674f0de7ac
root=$(cd "$(dirname "$0")/../.." && pwd)
export KVD_TEST_BINARIES=${KVD_TEST_BINARIES:-$root/bin}
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT

# The tests also read the release's manual and test data.
git -C "$root" archive "$release" | tar -x -C "$tree"
cd "$tree/clients/python"
echo "the tests of ${release:0:7} with its own package"
python3 -m pytest -q "$@"

rm -r src
cp -R "$root"/clients/python/{src,pyproject.toml} .
echo "the tests of ${release:0:7} with the package of this tree"
python3 -m pytest -q "$@"
