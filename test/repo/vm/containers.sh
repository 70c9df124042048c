#!/bin/bash
# Builds the images of kvd and of a pod's sandbox into the given payload directory. The host does
# this, because it takes minutes in the guest.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CGO_ENABLED=0 go build -o "$work/pause/" ./test/repo/vm/testdata/pause
printf 'FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n' >"$work/pause/Containerfile"

buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
"${buildah[@]}" build --quiet --tag pause "$work/pause"
"${buildah[@]}" build --quiet --tag kvd --build-arg TARGETARCH=amd64 --file "$1/packaging/Containerfile" "$1"
for image in pause kvd; do
	"${buildah[@]}" push --quiet $image "docker-archive:$1/$image.tar:localhost/$image:local"
done
