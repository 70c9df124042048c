package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/coverage"
	"strconv"
	"strings"
	"testing"
)

// counter returns how often each block of statements runs in the whole process, while run runs.
type counter func(t *testing.T, run func()) map[string]int

// countByLine names the blocks by their places in the source. It starts Go's decoder, which takes longer
// than most requests, so it only confirms and explains the findings of countByNumber.
func countByLine(t *testing.T, run func()) map[string]int {
	dir := t.TempDir()
	check(t, coverage.WriteMetaDir(dir))
	check(t, coverage.ClearCounters())
	run()
	check(t, coverage.WriteCountersDir(dir))
	// The tool would split the directory's name at its commas.
	decode := exec.Command("go", "tool", "covdata", "textfmt", "-i", ".", "-o", "profile")
	decode.Dir = dir
	if out, err := decode.CombinedOutput(); err != nil {
		t.Fatalf("covdata: %v: %s", err, out)
	}
	text, err := os.ReadFile(filepath.Join(dir, "profile"))
	check(t, err)
	counts := map[string]int{}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 { // FILE:BLOCK STATEMENTS RUNS
			counts[f[0]], err = strconv.Atoi(f[2])
			check(t, err)
		}
	}
	return counts
}

// countByNumber decodes the counters itself, and names the blocks by the numbers of their package and
// function. Go does not promise this format, so checkControl tests it.
func countByNumber(t *testing.T, run func()) map[string]int {
	var file bytes.Buffer
	check(t, coverage.ClearCounters())
	run()
	check(t, coverage.WriteCounters(&file))
	var header struct {
		_                        [32]byte
		Functions                uint64
		TextBytes, ArgumentBytes uint32
	}
	check(t, binary.Read(&file, binary.LittleEndian, &header))
	file.Next(int(header.TextBytes + header.ArgumentBytes))
	next := func() int {
		n, err := binary.ReadUvarint(&file)
		if err != nil {
			t.Fatalf("the format of Go's coverage counters has changed: %v", err)
		}
		return int(n)
	}
	counts := map[string]int{}
	for range header.Functions {
		blocks, pkg, function := next(), next(), next()
		for block := range blocks {
			if runs := next(); runs > 0 {
				counts[fmt.Sprint(pkg, function, block)] = runs
			}
		}
	}
	return counts
}
