package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWriteTable(t *testing.T) {
	const before, after = "text\n<!-- begin a -->\n", "<!-- end a -->\n<!-- end b -->\n<!-- begin b -->\nkept\n"
	file := filepath.Join(t.TempDir(), "tables.md")
	if err := writeFile(file, before+"old\n"+after); err != nil {
		t.Fatal(err)
	}
	for result, want := range map[string]string{
		"tie": "| x | y |\n|---|---|\n| 1 | tie |\n",
		"":    "| x |\n|---|\n| 1 |\n",
	} {
		// The markers of b are in the wrong order, and c has none.
		for _, name := range []string{"a", "b", "c"} {
			if err := writeTable(file, name, table{[]string{"x", "y"}, [][]string{{"1", result}}}, "note"); (err == nil) != (name == "a") {
				t.Errorf("table %s: %v", name, err)
			}
		}
		want = before + "\n" + want + "\n*note*\n\n" + after
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
}

// Each published table has markers in the manual, valid flags and rounds of the stated length.
func TestPublishedTables(t *testing.T) {
	delayed := false
	for _, x := range published {
		if _, _, err := readAround("../../../docs/benchmarks.md", x.name); err != nil {
			t.Error(err)
		}
		s, err := parse(strings.Fields(x.flags))
		if err != nil || delayed && s.delay == 0 {
			t.Fatalf("%s: delay %v, %v", x.name, s.delay, err)
		}
		delayed = s.delay > 0
		if s.points == "" || x.name == groupLarge || s.contests() != nil {
			continue
		}
		chosen, err := choose(s.points, s.sides)
		if chosen = againstOtherSystems(chosen); err != nil || len(chosen) != len(splitList(s.points)) {
			t.Errorf("%s: %d points, %v", x.name, len(chosen), err)
		}
		for _, p := range chosen {
			for _, v := range p.comparisons {
				if p.longer != 0 || p.contenders[v.to].side == "kvd" {
					t.Errorf("%s: %q has longer rounds or compares kvd with itself", x.name, v.text)
				}
			}
		}
	}
}

func TestConditionsOmitBuildDetails(t *testing.T) {
	const about = "kernel 6.1.0-local; go\nkvd: v0.3.0-5-gabc1234 (commit abc1234)\netcd: go.etcd.io/bbolt v1.4.0, go.etcd.io/etcd/server/v3 v3.7.3\n"
	const want = ", Linux 6.1, kvd 0.3.0, etcd 3.7.3; 3 rounds of 1.5 s."
	if got := (settings{rounds: 3, seconds: 1.5}).conditions(about); !strings.HasSuffix(got, want) {
		t.Errorf("%q, want the suffix %q", got, want)
	}
}
