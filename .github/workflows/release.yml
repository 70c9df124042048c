name: Release

on:
  workflow_dispatch:
    inputs:
      version:
        description: The release number, like 1.2.3 or 1.2.3-rc.1
        required: true
      upload:
        description: Publish the release, and tag the commit
        type: boolean
        default: false

permissions:
  contents: read

concurrency: release

env:
  VERSION: ${{ inputs.version }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # for the tags
          persist-credentials: false
      - name: Refuse a number that is taken, or that the source does not state
        if: inputs.upload
        run: |
          test -z "$(git tag --list "v$VERSION")"
          grep -xF "const Number = \"${VERSION%-rc.*}\"" internal/release/release.go
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: tools/vulnerabilities.sh
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-file: packaging/environment.yml
          environment-name: packaging
          init-shell: none
      - run: micromamba run -n packaging make release IMAGE="ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  # Only this job may write, and it runs none of the repository's code.
  upload:
    if: inputs.upload
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - run: sha256sum --check SHA256SUMS
      - name: Upload the image
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          skopeo copy --all "oci-archive:kvd-$VERSION.oci.tar" "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$VERSION"
      - name: Upload the chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "kvd-$VERSION.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - name: Create the tag and the release
        run: >-
          gh release create "v$VERSION" --repo "$GITHUB_REPOSITORY" --target "$GITHUB_SHA"
          --prerelease=${{ contains(inputs.version, '-') }} --notes "See CHANGELOG.md." kvd-* SHA256SUMS
