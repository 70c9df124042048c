package docs

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/kvd-db/kvd/internal/doclink"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// citation matches a reference to a page under docs/ in a source file.
var citation = regexp.MustCompile(`\b(docs/[\w/.-]+\.md)(?:#([\w-]+))?`)

// deadLinks checks the links in all Markdown files of tree, and the citations in all its other
// files. It returns the dead ones and the number checked.
func deadLinks(t *testing.T, tree fs.FS) (dead []string, checked int) {
	t.Helper()
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{".git", "bin", "dist"}, name) {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if bytes.IndexByte(text, 0) >= 0 {
			return err // a binary, which may have been built from an older commit
		}
		for _, l := range linksIn(name, string(text)) {
			checked++
			if err := resolve(tree, l); err != nil {
				dead = append(dead, fmt.Sprintf("%s: %v", name, err))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return dead, checked
}

func linksIn(name, text string) (links []doclink.Link) {
	if strings.HasSuffix(name, ".md") {
		return doclink.Links(name, text)
	}
	for _, m := range citation.FindAllStringSubmatch(text, -1) {
		links = append(links, doclink.Link{Path: m[1], Anchor: m[2]})
	}
	return links
}

func resolve(tree fs.FS, l doclink.Link) error {
	if _, err := fs.Stat(tree, l.Path); err != nil {
		return fmt.Errorf("%s does not exist", l.Path)
	}
	if l.Anchor == "" {
		return nil
	}
	text, err := fs.ReadFile(tree, l.Path)
	if err == nil && !slices.Contains(doclink.Anchors(string(text)), l.Anchor) {
		return fmt.Errorf("%s has no heading #%s", l.Path, l.Anchor)
	}
	return err
}

func TestLinksResolve(t *testing.T) {
	root, err := cluster.Root()
	if err != nil {
		t.Fatal(err)
	}
	dead, checked := deadLinks(t, os.DirFS(root))
	for _, d := range dead {
		t.Error(d)
	}
	if checked < 100 {
		t.Errorf("found only %d links in %s", checked, root)
	}
}

func TestDeadLinksAreFound(t *testing.T) {
	const docs = "docs" + "/" // split, so that TestLinksResolve finds no citations in this file
	dead, _ := deadLinks(t, fstest.MapFS{
		"README.md":   {Data: []byte("[ok](" + docs + "a.md#title) [ok](docs) [file](b.md) [anchor](#title)")},
		docs + "a.md": {Data: []byte("# Title\n[ok](../README.md) [ok](#title)")},
		"alerts.yml":  {Data: []byte("See " + docs + "a.md#title and " + docs + "a.md#gone.")},
		"Makefile":    {Data: []byte("# rewrites " + docs + "b.md")},
		"old.test":    {Data: []byte("\x00" + docs + "b.md")},
	})
	want := []string{
		"Makefile: " + docs + "b.md does not exist",
		"README.md: b.md does not exist",
		"README.md: README.md has no heading #title",
		"alerts.yml: " + docs + "a.md has no heading #gone",
	}
	if !slices.Equal(dead, want) {
		t.Errorf("got %q, want %q", dead, want)
	}
}
