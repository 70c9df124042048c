package packages

import (
	"runtime"
	"strings"
	"testing"
)

// TestRelease builds a release without a network, and finds its number in each of its files.
func TestRelease(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		const (
			version = "1.2.3-rc.4"
			build   = "make release PGO=off PLATFORMS=linux/" + runtime.GOARCH + " IMAGE=registry.example/kvd VERSION="
			buildah = "buildah --root $PWD/store --runroot $PWD/run --storage-driver vfs"
		)
		p, dir := startAPIServer(t), t.TempDir()
		t.Setenv("KUBECONFIG", p.kubeconfig)
		committedCopy(t, dir)
		shell(t, dir, "actionlint; shellcheck packaging/release.sh packaging/helm/manifests.sh")
		p.refuses(t, build+"v1.2 -C "+dir, "VERSION must look like")
		shell(t, dir, build+version)
		if changes := shell(t, dir, "git status --short"); changes != "" {
			t.Errorf("the build has changed the tree:\n%s", changes)
		}
		output(t, p.command("helm install kvd "+dir+"/dist/kvd-"+version+".tgz"))
		for _, c := range []struct{ script, want string }{
			{"sha256sum -c SHA256SUMS | grep -c OK", "4"},
			{"tar xzf *.tar.gz; kvd-*/kvd version", version},
			{"chroot --userspec 65532:65532 $(" + buildah + " mount $(" + buildah + " from oci-archive:kvd-" + version + ".oci.tar)) /usr/local/bin/kvd version", version},
			{"cd $(" + buildah + " mount $(" + buildah + " containers -q)); grep -q LevelDB-Go THIRD_PARTY_NOTICES; cat sbom.cdx.json", version},
			{"kubectl get statefulset kvd -o wide", "registry.example/kvd:" + version},
			{`python3 -m pip install -q --no-index --no-deps -t site *.whl; cd site; python3 -c 'import kvd, importlib.metadata as m; print(m.version("kvd"))'`, "1.2.3rc4"},
			{"cat site/kvd-*.dist-info/METADATA", "Requires-Dist: httptools"},
		} {
			if got := shell(t, dir+"/dist", c.script); !strings.Contains(got, c.want) {
				t.Errorf("%s: got %q, want %q", c.script, got, c.want)
			}
		}
	})
}
