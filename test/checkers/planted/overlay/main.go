// Command overlay prepares a build that contains the planted bugs. Run it from the module root:
//
//	go run ./test/checkers/planted/overlay bin/_planted
//	go build -tags mutants -overlay bin/_planted/overlay.json ./cmd/kvd
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/kvd-db/kvd/test/checkers/planted/bugs"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay FOLDER")
		os.Exit(2)
	}
	root, err := os.Getwd()
	if err == nil {
		var folder string
		if folder, err = filepath.Abs(os.Args[1]); err == nil {
			err = bugs.Overlay(root, folder)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}
