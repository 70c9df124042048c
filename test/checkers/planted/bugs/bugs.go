// Package bugs holds the planted bugs. Each bug is a change to the product that disables one design
// rule. The bugs are written as diff hunks, in one file per product package:
//
//	--- partition/commits.go
//	@@ NoWound
//	-	if age.OlderThan(c.req.Age) {
//	+	if age.OlderThan(c.req.Age) && !invariant.Mutated(invariant.NoWound) {
//
// A hunk's header names its bugs. A hunk is located by its old lines, which start with "-" or " ".
// They must occur exactly once in the file, and this package's test checks that. The new lines call
// invariant.Mutated to find out whether their bug is enabled, so a single binary contains all bugs.
// Overlay writes the input for `go build -overlay` that produces this binary.
package bugs

import (
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

//go:embed *.diff
var tables embed.FS

// Hunk is one change to a file, which plants one or more bugs.
type Hunk struct {
	File     string // slash-separated path relative to the module root
	Bugs     []string
	Old, New string
}

// Hunks returns the hunks for files under the given directories, or all hunks if no directory is
// given.
func Hunks(folders ...string) ([]Hunk, error) {
	names, err := tables.ReadDir(".")
	if err != nil {
		return nil, err
	}
	var all []Hunk
	for _, n := range names {
		text, err := tables.ReadFile(n.Name())
		if err != nil {
			return nil, err
		}
		hunks, err := parse(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", n.Name(), err)
		}
		all = append(all, hunks...)
	}
	if len(folders) > 0 {
		all = slices.DeleteFunc(all, func(h Hunk) bool {
			return !slices.ContainsFunc(folders, func(f string) bool { return strings.HasPrefix(h.File, f+"/") })
		})
	}
	return all, nil
}

func parse(text string) (all []Hunk, err error) {
	file := ""
	for i, line := range strings.SplitAfter(text, "\n") {
		if path, ok := strings.CutPrefix(line, "--- "); ok {
			file = strings.TrimSpace(path)
			continue
		}
		if names, ok := strings.CutPrefix(line, "@@ "); ok {
			all = append(all, Hunk{File: file, Bugs: strings.Split(strings.TrimSpace(names), ", ")})
			continue
		}
		if line == "" {
			continue // after the final newline
		}
		if len(all) == 0 || all[len(all)-1].File != file {
			return nil, fmt.Errorf("line %d belongs to no hunk", i+1)
		}
		h := &all[len(all)-1]
		switch line[0] {
		case '-':
			h.Old += line[1:]
		case '+':
			h.New += line[1:]
		case ' ', '\n': // an editor may have stripped the space from an empty context line
			line = strings.TrimPrefix(line, " ")
			h.Old, h.New = h.Old+line, h.New+line
		default:
			return nil, fmt.Errorf("line %d begins with none of '-', '+' and a blank", i+1)
		}
	}
	return all, nil
}

// Plant applies the hunks in memory and returns the changed files by path. root is the module's
// root directory.
func Plant(root string, hunks []Hunk) (map[string]string, error) {
	files := map[string]string{}
	for _, h := range hunks {
		text, ok := files[h.File]
		if !ok {
			b, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(h.File)))
			if err != nil {
				return nil, err
			}
			text = string(b)
		}
		if n := strings.Count(text, h.Old); n != 1 {
			return nil, fmt.Errorf("%s: the old lines of %v occur %d times, not once: bring test/checkers/planted/bugs up to date with the code\n%s", h.File, h.Bugs, n, h.Old)
		}
		files[h.File] = strings.Replace(text, h.Old, h.New, 1)
	}
	for name, text := range files {
		files[name] = withImport(text)
	}
	return files, nil
}

var packageClause = regexp.MustCompile(`(?m)^package \w+\n`)

// withImport adds an import of package invariant if the file needs it and lacks it.
func withImport(text string) string {
	const path = `"github.com/kvd-db/kvd/internal/invariant"`
	at := packageClause.FindStringIndex(text)
	if at == nil || strings.Contains(text, path) || !strings.Contains(text, "invariant.") {
		return text
	}
	return text[:at[1]] + "\nimport " + path + "\n" + text[at[1]:]
}

// Overlay writes the files with planted bugs to folder, along with an overlay.json that makes the
// go command use them instead of the originals.
func Overlay(root, folder string) error {
	hunks, err := Hunks()
	if err != nil {
		return err
	}
	files, err := Plant(root, hunks)
	if err != nil {
		return err
	}
	return WriteOverlay(root, folder, files)
}

// WriteOverlay is like Overlay for any changed files, which are given by their paths below root.
func WriteOverlay(root, folder string, files map[string]string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	replace := map[string]string{}
	for name, text := range files {
		copied := filepath.Join(folder, strings.ReplaceAll(name, "/", "+"))
		if err := os.WriteFile(copied, []byte(text), 0o644); err != nil {
			return err
		}
		replace[filepath.Join(root, filepath.FromSlash(name))] = copied
	}
	overlay, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "overlay.json"), overlay, 0o644)
}
