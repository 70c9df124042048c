package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

// loadTree returns the types of publicPackages and sharedPackage in a source tree.
func loadTree(root string) ([]*types.Package, error) {
	var all []*types.Package
	for module, patterns := range publicPackages {
		if module == "." {
			patterns = append(slices.Clone(patterns), "./"+sharedPackage)
		}
		loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: filepath.Join(root, module)}, patterns...)
		if err != nil {
			return nil, err
		}
		for _, p := range loaded {
			if len(p.Errors) > 0 {
				return nil, fmt.Errorf("loading %s: %w", p.PkgPath, p.Errors[0])
			}
			all = append(all, p.Types)
		}
	}
	return all, nil
}

// loadRelease is loadTree for a commit. A commit never changes, so its export data is cached: one
// file for each package, in a directory that appears only when it is complete.
func loadRelease(root, cache, commit string) ([]*types.Package, error) {
	dir := filepath.Join(cache, strings.Join([]string{commit, runtime.Version(), runtime.GOOS, runtime.GOARCH}, "-"))
	if _, err := os.Stat(dir); err != nil {
		if err := exportRelease(root, commit, dir); err != nil {
			return nil, err
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []*types.Package
	imports, fset := map[string]*types.Package{}, token.NewFileSet()
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		p, err := gcexportdata.Read(bytes.NewReader(data), fset, imports, strings.ReplaceAll(f.Name(), "+", "/"))
		if err != nil {
			return nil, fmt.Errorf("%w: remove the cache %s", err, dir)
		}
		all = append(all, p)
	}
	return all, nil
}

// exportRelease compiles a commit and writes the export data of its packages to dir.
func exportRelease(root, commit, dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o750); err != nil {
		return err
	}
	work, err := os.MkdirTemp(filepath.Dir(dir), "partial-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	archive, source, exports := filepath.Join(work, "tree.tar"), filepath.Join(work, "source"), filepath.Join(work, "exports")
	err = errors.Join(os.Mkdir(source, 0o750), os.Mkdir(exports, 0o750))
	if err == nil {
		err = command(root, "git", "archive", "-o", archive, commit)
	}
	if err == nil {
		err = command(source, "tar", "-xf", archive)
	}
	if err != nil {
		return err
	}
	all, err := loadTree(source)
	if err != nil {
		return err
	}
	for _, p := range all {
		var data bytes.Buffer
		if err := gcexportdata.Write(&data, nil, p); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(exports, strings.ReplaceAll(p.Path(), "/", "+")), data.Bytes(), 0o600); err != nil {
			return err
		}
	}
	if err := os.Rename(exports, dir); err != nil && !errors.Is(err, os.ErrExist) { // a concurrent run may have won
		return err
	}
	return nil
}

func command(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}
