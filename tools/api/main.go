// Command api checks that programs written for the last release of kvd still compile. It runs apidiff
// over the packages for applications (see public.go), and fails on an incompatible change unless
// accepted.txt lists it. A line of that file that apidiff does not report fails the check too. Run it
// with `make api`.
package main

import (
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const (
	modulePath   = "github.com/kvd-db/kvd"
	lastRelease  = "31db806d87ccbd0a5fdef32b29d95c836eef4f52"
	acceptedFile = "tools/api/accepted.txt"
)

func main() {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	problems, err := check("..", filepath.Join(cache, "kvd-api"), lastRelease)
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

// check compares the tree at root with a commit, and returns one line for each violation.
func check(root, cache, commit string) (problems []string, err error) {
	tree, err := loadTree(root)
	if err != nil {
		return nil, err
	}
	old, err := loadRelease(root, cache, commit)
	if err != nil {
		return nil, fmt.Errorf("loading release %.7s (a shallow clone needs `git fetch --unshallow`): %w", commit, err)
	}
	text, err := os.ReadFile(filepath.Join(root, acceptedFile))
	if err != nil {
		return nil, err
	}
	accepted := slices.DeleteFunc(strings.Split(string(text), "\n"), func(l string) bool { return l == "" || l[0] == '#' })
	found := incompatible(old, tree)
	for _, change := range found {
		if !slices.Contains(accepted, change) {
			problems = append(problems, fmt.Sprintf("breaks programs written for %.7s: %s", commit, change))
		}
	}
	for _, change := range accepted {
		if !slices.Contains(found, change) {
			problems = append(problems, fmt.Sprintf("not true, remove it from %s: %s", acceptedFile, change))
		}
	}
	return problems, nil
}

// incompatible returns the changes between two sets of packages that can break a program.
func incompatible(old, tree []*types.Package) (found []string) {
	names := exposedNames(old)
	report := apidiff.ModuleChanges(&apidiff.Module{Path: modulePath, Packages: old}, &apidiff.Module{Path: modulePath, Packages: tree})
	for _, c := range report.Changes {
		if !c.Compatible && names.promises(c.Message) {
			found = append(found, strings.ReplaceAll(c.Message, modulePath+"/", ""))
		}
	}
	slices.Sort(found)
	return found
}
