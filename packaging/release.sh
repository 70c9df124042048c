#!/usr/bin/env bash
# Builds the archives, the image, the chart and the Python wheel of a release in dist/, and uploads
# nothing. `make release` sets the variables. It needs buildah, and packaging/environment.yml.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${VERSION:?}" "${IMAGE:?}" "${PLATFORMS:?}" "${SOURCE_DATE_EPOCH:?}"

refuse() {
	echo "release: $1" >&2
	exit 2
}

# Helm, image registries and Python all accept these forms.
number='(0|[1-9][0-9]*)'
[[ $VERSION =~ ^$number\.$number\.$number(-dev|-rc\.$number)?$ ]] || refuse "VERSION must look like 1.2.3, 1.2.3-rc.1 or 1.2.3-dev"
[[ $IMAGE =~ ^([a-z0-9.-]+:[0-9]+/)?[a-z0-9._/-]+$ ]] || refuse "IMAGE must be a repository in lower case, without a tag"
[[ $PLATFORMS == *linux/* ]] || refuse "the image needs a Linux platform in PLATFORMS"
for program in buildah helm python3; do
	command -v $program >/dev/null || refuse "$program is not installed: see CONTRIBUTING.md"
done

work=$(mktemp -d)
trap 'chmod -R u+w "$work"; rm -rf "$work"' EXIT
rm -f dist/kvd-*.{oci.tar,tgz,whl}
make --no-print-directory dist

# A private store keeps the images of earlier builds out of the list.
buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
for platform in $PLATFORMS; do
	[[ $platform == linux/* ]] || continue
	"${buildah[@]}" build --quiet --file packaging/Containerfile --manifest kvd --timestamp "$SOURCE_DATE_EPOCH" \
		--platform "$platform" --build-arg "TARGETARCH=${platform#*/}" --label "org.opencontainers.image.version=$VERSION" .
done
"${buildah[@]}" manifest push --quiet --all kvd "oci-archive:dist/kvd-$VERSION.oci.tar"

cp -R packaging/helm/kvd "$work/chart"
cp LICENSE "$work/chart"
sed -i "s|^  repository: .*|  repository: $IMAGE|" "$work/chart/values.yaml"
helm package "$work/chart" --version "$VERSION" --app-version "$VERSION" --destination dist

mkdir "$work/python"
cp -R LICENSE clients/python/{README.md,pyproject.toml,src} "$work/python"
sed -i "s|^version = .*|version = \"$VERSION\"|" "$work/python/pyproject.toml"
python3 -m pip wheel --quiet --no-index --no-build-isolation --no-deps --wheel-dir dist "$work/python"

cd dist
sha256sum kvd-*.{oci.tar,tgz,whl} | tee -a SHA256SUMS
