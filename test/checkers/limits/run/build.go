package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/kvd-db/kvd/test/checkers/limits"
	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

// build makes *folder absolute, and fills it with the programs that the checkers need.
func build(table *limits.Table, selected []checker) (err error) {
	if *folder, err = filepath.Abs(*folder); err != nil || *prebuilt {
		return err
	}
	flags, err := writeOverlay(table)
	if err != nil {
		return err
	}
	flags = append(flags, "-o", *folder+"/")
	var tests []string
	for _, c := range selected {
		if c.test != "" {
			tests = append(tests, "./"+c.test)
		}
	}
	if len(tests) == 0 {
		return goCommand("build", flags, "./cmd/kvd")
	}
	if err := goCommand("build", flags, "./cmd/kvd", "./cmd/kvcli"); err != nil {
		return err
	}
	return goCommand("test", append(flags, "-c", "-vet=off"), tests...)
}

// writeOverlay writes the rewritten files, and returns the flags that make the go command use them.
func writeOverlay(table *limits.Table) (flags []string, err error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	tag, files := "invariants", map[string]string{}
	if *mutant != "" {
		tag = "mutants"
		hunks, err := bugs.Hunks()
		if err != nil {
			return nil, err
		}
		if files, err = bugs.Plant(root, hunks); err != nil {
			return nil, err
		}
	}
	dir := filepath.Join(*folder, "overlay")
	flags = []string{"-tags", tag, "-overlay", filepath.Join(dir, "overlay.json")}
	// Rewrite needs a first overlay, because planted bugs add imports.
	if err := bugs.WriteOverlay(root, dir, files); err != nil {
		return nil, err
	}
	if err := table.Rewrite(root, flags, files); err != nil {
		return nil, err
	}
	return flags, bugs.WriteOverlay(root, dir, files)
}

func goCommand(verb string, flags []string, packages ...string) error {
	cmd := exec.Command("go", slices.Concat([]string{verb}, flags, packages)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", verb, err, out)
	}
	return nil
}
