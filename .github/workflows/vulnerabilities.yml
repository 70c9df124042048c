name: Vulnerabilities

# This is separate from CI, because a new advisory can fail a commit that has not changed.
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 5 * * *"

permissions:
  contents: read

jobs:
  scan:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: tools/vulnerabilities.sh
