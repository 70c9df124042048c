package packages

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/release"
)

const commitTime = 1767225600

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	c := exec.Command("sh", "-ec", "unset MAKEFLAGS VERSION SOURCE_DATE_EPOCH; export GIT_CONFIG_GLOBAL=/dev/null; "+script)
	c.Dir = dir
	return output(t, c)
}

// committedCopy makes a repository whose one commit is the tree under test with all its changes.
func committedCopy(t *testing.T, dir string) {
	t.Helper()
	for name := range strings.SplitSeq(shell(t, repository, "git ls-files -co --exclude-standard"), "\n") {
		if info, err := os.Stat(filepath.Join(repository, name)); err == nil {
			write(t, filepath.Join(dir, name), read(t, repository, name), info.Mode())
		}
	}
	shell(t, dir, fmt.Sprintf(`git init -q; git add -A
		GIT_COMMITTER_DATE='%d +0000' git -c user.name=t -c user.email=t@example.com commit -qm all`, commitTime))
}

func TestDistIsReproducibleAndRuns(t *testing.T) {
	const (
		makeDist = "make dist PLATFORMS=" + runtime.GOOS + "/" + runtime.GOARCH
		name     = "kvd-" + release.Number + "-" + runtime.GOOS + "-" + runtime.GOARCH
	)
	first := filepath.Join(t.TempDir(), "first")
	committedCopy(t, first)
	shell(t, first, makeDist)
	archive := read(t, first, "dist", name+".tar.gz")
	want := fmt.Sprintf("%x  %s.tar.gz\n", sha256.Sum256([]byte(archive)), name)

	shell(t, first, `umask 077; git worktree add -q --detach '../an other'; cd '../an other'; touch untracked
		TZ=Asia/Tokyo USER=other CGO_ENABLED=1 GOAMD64=v3 GOFLAGS=-tags=invariants `+makeDist)
	for _, dir := range []string{"first", "an other"} {
		if sums := read(t, first, "..", dir, "dist/SHA256SUMS"); sums != want {
			t.Errorf("%s: SHA256SUMS is %q, want %q", dir, sums, want)
		}
	}

	files := []string{"LICENSE 644", "backup.env 644", "kvcli 755", "kvd 755", "kvd-backup.service 644", "kvd.service 644", "kvd.toml 644", "README.md 644", "docs/operate/console.png 644"}
	for page := range strings.SplitSeq(shell(t, first, "git ls-files 'docs/*.md'"), "\n") {
		files = append(files, page+" 644")
	}
	got := members(t, archive, name)
	for _, f := range files {
		if !slices.Contains(got, f) {
			t.Errorf("the archive lacks %q", f)
		}
	}
	commit := shell(t, first, "tar xzf dist/*.tar.gz; git rev-parse HEAD")
	checkLinks(t, filepath.Join(first, name))
	checkNotices(t, filepath.Join(first, name), filepath.Join(first, name))
	for _, program := range []string{"kvd", "kvcli"} {
		if said := shell(t, first, name+"/"+program+" version -o json"); !strings.Contains(said, `"`+release.Number+`"`) || !strings.Contains(said, `"`+commit+`"`) {
			t.Errorf("%s of commit %s says %s", program, commit, said)
		}
	}
}

// relativeLink matches the path of a relative Markdown link. It is deliberately independent of the
// parser that selects the files of the archive.
var relativeLink = regexp.MustCompile(`\]\(([^):#\s]+)[)#]`)

// checkLinks checks that all relative links in an unpacked archive resolve within it. test/repo/docs
// checks their anchors.
func checkLinks(t *testing.T, dir string) {
	t.Helper()
	tree, links := os.DirFS(dir), 0
	check(t, fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".md" {
			return err
		}
		for _, m := range relativeLink.FindAllStringSubmatch(read(t, dir, name), -1) {
			links++
			if _, err := fs.Stat(tree, filepath.Join(filepath.Dir(name), m[1])); err != nil {
				t.Errorf("%s in the archive has a dead link: %v", name, err)
			}
		}
		return nil
	}))
	if links < 100 {
		t.Errorf("found only %d links in the archive", links)
	}
}

func TestInstall(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "with space")
	shell(t, repository, fmt.Sprintf("make install VERSION=v1.2.3 BIN='%s' DESTDIR='%s' PREFIX=/opt/kvd", t.TempDir(), dir))
	if out := shell(t, dir, "opt/kvd/bin/kvd version; opt/kvd/bin/kvcli version"); strings.Count(out, "v1.2.3") != 2 {
		t.Errorf("both programs must print the version that make was given:\n%s", out)
	}
}

// members lists names and modes, and insists that nothing tells who has made the archive, or when.
func members(t *testing.T, archive, folder string) (list []string) {
	t.Helper()
	unzipped, err := gzip.NewReader(strings.NewReader(archive))
	check(t, err)
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if err == io.EOF {
			return list
		}
		check(t, err)
		if h.Uid+h.Gid != 0 || h.Uname+h.Gname != "" || h.ModTime.Unix() != commitTime {
			t.Errorf("%+v", h)
		}
		list = append(list, fmt.Sprintf("%s %o", strings.TrimPrefix(h.Name, folder+"/"), h.Mode))
	}
}
