// Command api checks that programs written for a released version of kvd still compile. It runs
// apidiff over every importable package, once for each release, and fails on an incompatible change
// unless that change is one of these:
//
//   - a new value of a version constant;
//   - a new method of a generated gRPC interface;
//   - a type that moved to another package and left an alias (see moved.go);
//   - for the first release only, a line of docs/operate/api-changes.txt.
//
// A line of that file that apidiff no longer reports fails the check too. Run it with `make api`.
package main

import (
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const modulePath = "github.com/kvd-db/kvd"

// release is a commit that programs may have been written for.
type release struct {
	commit string
	list   string // the file of accepted changes, relative to the root; empty if none are accepted
}

var releases = []release{
	{commit: "dce36af3ff1c8ab5f0ca98ee6d47671d8e9de62a", list: "docs/operate/api-changes.txt"},
	{commit: "0368116c188b4dbe422bea1996f5d61f1f876489"},
	{commit: "608f5775e3cf262ca4e4570b9edb83674f0de7ac"},
	{commit: "b37721ac8c2606bc7c97b62f4e7e5fc7b13d3979"},
	{commit: "8b734c3d644e85dc3e1bf73e142993278ae162af"},
}

// expected matches the changes that every release may make.
var expected = regexp.MustCompile(`^\./(kv\.VersionNewest|host\.PeerProtocol|host\.StoreFormat): value changed ` +
	`|^\./\w+/\w+pb\.\w+(Client|Server)\.\w+: added$`)

func main() {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	problems, err := check("..", filepath.Join(cache, "kvd-api"), releases)
	if err != nil {
		problems = append(problems, err.Error())
	}
	for _, p := range problems {
		fmt.Fprintln(os.Stderr, p)
	}
	if len(problems) > 0 {
		os.Exit(1)
	}
}

// check compares the tree at root with the releases, and returns one line for each violation.
func check(root, cache string, releases []release) (problems []string, err error) {
	tree, err := loadTree(root)
	if err != nil {
		return nil, err
	}
	for _, r := range releases {
		old, err := loadRelease(root, cache, r.commit)
		if err != nil {
			return problems, fmt.Errorf("loading release %.7s (a shallow clone needs `git fetch --unshallow`): %w", r.commit, err)
		}
		listed, err := r.listed(root)
		if err != nil {
			return problems, err
		}
		found := incompatible(old, tree)
		for _, change := range found {
			if !slices.Contains(listed, change) {
				problems = append(problems, fmt.Sprintf("breaks programs written for %.7s: %s", r.commit, change))
			}
		}
		for _, change := range listed {
			if !slices.Contains(found, change) {
				problems = append(problems, fmt.Sprintf("no longer true, remove it from %s: %s", r.list, change))
			}
		}
	}
	return problems, nil
}

// listed returns the lines of the release's list, without comments.
func (r release) listed(root string) ([]string, error) {
	if r.list == "" {
		return nil, nil
	}
	text, err := os.ReadFile(filepath.Join(root, r.list))
	lines := strings.Split(string(text), "\n")
	return slices.DeleteFunc(lines, func(l string) bool { return l == "" || l[0] == '#' }), err
}

// incompatible returns the changes between two sets of packages that can break a program.
func incompatible(old, tree []*types.Package) []string {
	intact, found := followAliases(old, tree)
	report := apidiff.ModuleChanges(&apidiff.Module{Path: modulePath, Packages: old}, &apidiff.Module{Path: modulePath, Packages: tree})
	for _, c := range report.Changes {
		subject, _, retyped := strings.Cut(c.Message, ": changed from ")
		if !c.Compatible && !expected.MatchString(c.Message) && !(retyped && intact[subject]) {
			found = append(found, c.Message)
		}
	}
	for i := range found {
		found[i] = strings.ReplaceAll(found[i], modulePath+"/", "")
	}
	slices.Sort(found)
	return found
}
