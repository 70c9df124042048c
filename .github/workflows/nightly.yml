name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 340
    # ci.yml gives the reasons for this container and checkout.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install the programs that test/compat/dropin, the conformance suite and the release run
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update
          apt-get install -y --no-install-recommends buildah iproute2 strace patroni postgresql prometheus python3-etcd python3-etcd3gw python3-httptools python3-tooz
      # The tests of the chart and of the release install packaging/environment.yml with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make nightly DURATION=10m
