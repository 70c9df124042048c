#!/usr/bin/env bash
# Tests the HTTP API and the Python client behind real proxies. It needs nginx, haproxy, curl and pytest.
# The arguments go to pytest.
source "$(dirname "$0")/../../test/harness/suite.sh"

make --no-print-directory build
cd clients/python
KVD_TEST_BINARIES=$bin python3 -m pytest -q -m proxies "$@"
