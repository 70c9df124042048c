package limits

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
)

// Every limit is sometimes at its least value, sometimes left alone, and never outside its range.
func TestSeedsCoverTheTable(t *testing.T) {
	table, err := Load()
	if err != nil {
		t.Fatal(err)
	}
	const seeds = 300
	values := map[string][]int64{}
	for seed := range uint64(seeds) {
		words := table.Choose(seed, 1)
		if !slices.Equal(words, table.Choose(seed, 1)) {
			t.Fatalf("seed %d chooses other values the second time", seed)
		}
		for _, word := range words {
			name, text, _ := strings.Cut(word, "=")
			n, _, err := chosen.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			values[name] = append(values[name], n)
		}
	}
	for _, c := range table.choices {
		if v := values[c.name]; len(v) == 0 || len(v) == seeds || slices.Min(v) != c.least || slices.Max(v) > c.most {
			t.Errorf("%s has the range %d to %d, but %d seeds choose %v", c.name, c.least, c.most, seeds, v)
		}
	}
}

func TestChosenValues(t *testing.T) {
	t.Setenv(chosen.Variable, "a.everyMax=2s /group=4")
	for name, want := range map[string]time.Duration{"a.everyMax": 2 * time.Second, "a.every": time.Minute, "/group": 15 * time.Second} {
		if got := chosen.Value(name, time.Minute); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestBadLinesAreNamed(t *testing.T) {
	for _, line := range []string{"pageMax", "pageMax /unknown", "pageMax 0 4", "pageMax 4 1", "pageMax 1 many"} {
		if _, err := parse("[a]\n" + line); err == nil || !strings.Contains(err.Error(), "limits.txt:2") {
			t.Errorf("the line %q gives the error %v, want one with its number", line, err)
		}
	}
}
