package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSteadyMovesCountFromSettling(t *testing.T) {
	for _, c := range []struct {
		moves           []int
		settled, steady int
	}{
		{[]int{10}, 60, 0},
		{[]int{70, 120, 196, 420, 421}, 120, 2},
		{[]int{110, 160, 210, 260, 310, 360, 410, 460}, 360, 2}, // it never settles
	} {
		r := growResult{Joined: 60}
		for _, at := range c.moves {
			r.Events = append(r.Events, growEvent{At: at, Kind: "move-replica"}, growEvent{At: at + 1, Kind: "move-leader"})
		}
		if r.settled() != c.settled || int(r.steadyMoves()) != c.steady {
			t.Errorf("%+v: settled at %d, with %v later moves", c, r.settled(), r.steadyMoves())
		}
	}
}

func TestSavedRoundsAreReported(t *testing.T) {
	dir := t.TempDir()
	s := settings{rounds: 3, modes: modes{scaling: dir, quota: 0.1, rows: []string{"grow"}}}
	files := map[string]string{}
	for i, rate := range []float64{400, 200, 300} {
		commits := append(slices.Repeat([]float64{150}, 60), slices.Repeat([]float64{1.2 * rate}, 400)...)
		data, _ := json.Marshal(scalingResult{Quota: 0.1, Growth: &growResult{Commits: commits, Control: slices.Repeat([]float64{120}, 460), Joined: 60, Leaving: 400, Left: 420}})
		files[fmt.Sprintf("grow-%d.json", i+1)] = string(data)
	}
	for name, text := range files {
		if err := writeFile(filepath.Join(dir, name), text); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	if err := runScaling(t.Context(), s, &out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "9 nodes against 3 3 4, 2, 3") {
		t.Errorf("the report lacks the median:\n%s", &out)
	}
	if s.quota = 0.2; runScaling(t.Context(), s, io.Discard) == nil {
		t.Error("rounds with another quota were accepted")
	}
}

func TestRemovalsTable(t *testing.T) {
	r := &growResult{
		Commits: slices.Repeat([]float64{900, 100, 300}, 10), Control: slices.Repeat([]float64{100}, 30), Leaving: 1, Left: 3,
		Events: []growEvent{{At: 0, Kind: "given-up"}, {At: 2, Kind: "given-up"}},
	}
	var out strings.Builder
	scalingResults{{Removal: r}}.removals().writeMarkdown(&out)
	for _, want := range []string{"against the control | 2 |", "Abandoned moves | 1 |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, &out)
		}
	}
}

// An ordinary directory stands for the mount, so this checks only which files are written.
func TestGroupFilesOfBothVersions(t *testing.T) {
	for memberships, want := range map[string]struct{ home, file, text string }{
		"3:cpuset:/x\n2:cpu,cpuacct:/a\n0::/b\n": {"cpu/a", "cpu.cfs_quota_us", "5000"},
		"0::/b\n":                                {"b", "cpu.max", "5000 20000"},
	} {
		mount := t.TempDir()
		g, base := findGroups(mount, memberships)
		if err := os.MkdirAll(base, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := g.create(base); err != nil {
			t.Fatal(err)
		}
		dir, err := g.add(0.25)
		if got, _ := os.ReadFile(filepath.Join(dir, want.file)); err != nil || string(got) != want.text || g.home != filepath.Join(mount, want.home) {
			t.Errorf("%q: the limit is %q, and the way back is %s: %v", memberships, got, g.home, err)
		}
	}
}
