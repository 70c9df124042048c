package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	licenseName = regexp.MustCompile(`(?i)^(\w+_)?(licen[sc]e|copying)\b`)
	noticeName  = regexp.MustCompile(`(?i)^(notice|patents|copyright)\b`)
)

// notices returns the license texts and notices of all modules in the programs.
func notices(programs []program) ([]byte, error) {
	out := []byte("kvd and kvcli contain Go's standard library (stdlib) and the following modules, under these terms.\n")
	all := allModules(programs)
	for _, m := range slices.SortedFunc(maps.Keys(all), module.compare) {
		files, err := all[m].legalFiles()
		if err != nil {
			return nil, fmt.Errorf("%v: %w", m, err)
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err != nil {
				return nil, err
			}
			out = fmt.Appendf(out, "\n======== %v%s\n\n%s\n", m,
				filepath.ToSlash(strings.TrimPrefix(f, all[m].dir)), text)
		}
	}
	return out, nil
}

// legalFiles returns the licenses and notices in the linked packages and their parent directories.
// A package that was adopted from another project keeps its own license there.
func (s source) legalFiles() (files []string, _ error) {
	dirs := map[string]bool{s.dir: true}
	for _, dir := range s.packages {
		for ; len(dir) > len(s.dir); dir = filepath.Dir(dir) {
			dirs[dir] = true
		}
	}
	licensed := false
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			license := licenseName.MatchString(e.Name())
			if !e.IsDir() && filepath.Ext(e.Name()) != ".go" && (license || noticeName.MatchString(e.Name())) {
				files = append(files, filepath.Join(dir, e.Name()))
				licensed = licensed || license && dir == s.dir
			}
		}
	}
	if !licensed {
		return nil, errors.New("no license file was found: check whether the module may be distributed")
	}
	return files, nil
}
