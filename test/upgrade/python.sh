#!/usr/bin/env bash
# Runs the Python tests of each release against the server in KVD_TEST_BINARIES, with the released
# package and with the package of this tree. The arguments are passed to pytest.
set -euo pipefail
releases=(608f5775e3cf262ca4e4570b9edb83674f0de7ac b37721ac8c2606bc7c97b62f4e7e5fc7b13d3979 8b734c3d644e85dc3e1bf73e142993278ae162af)
root=$(cd "$(dirname "$0")/../.." && pwd)
export KVD_TEST_BINARIES=${KVD_TEST_BINARIES:-$root/bin}
work=$(mktemp -d)
trap 'wait; rm -rf "$work"' EXIT

# run released|current ARGS... runs the tests of all releases with that package.
run() {
	local package=$1 release
	shift
	for release in "${releases[@]}"; do
		# The tests also read the release's manual and test data.
		mkdir "$work/$package-$release"
		cd "$work/$package-$release"
		git -C "$root" archive "$release" | tar -x
		cd clients/python
		if [[ $OSTYPE == linux* ]]; then # the released harness does not wait until a frozen node has stopped
			sed -i 's/self._process.send_signal(signal.SIGSTOP)$/&; os.waitid(os.P_PID, self._process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)/' tests/cluster.py
		fi
		if [[ $package == current ]]; then
			rm -r src
			cp -R "$root"/clients/python/{src,pyproject.toml} .
		fi
		echo "the tests of ${release:0:7} with the $package package"
		python3 -m pytest -q "$@"
	done
}

# The tests mostly wait, so the two packages run side by side.
run current "$@" >"$work/output" 2>&1 &
current=$!
status=0
# The package of 0.4.0 can close between two cleanups, and then fails this test with any server.
run released --deselect tests/test_aio.py::test_close_right_after_a_cancellation "$@" &
wait $! || status=$?
wait "$current" || status=$?
cat "$work/output"
exit "$status"
