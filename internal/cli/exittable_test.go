package cli

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestExitCodeTableIsCurrent generates the table in docs/build/kvcli.md#exit-codes.
func TestExitCodeTableIsCurrent(t *testing.T) {
	const (
		path   = "../../docs/build/kvcli.md"
		header = "| Exit code | Kinds |\n|--:|---|\n"
	)
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)*`).FindString(string(page))
	if got == "" {
		t.Fatalf("docs/build/kvcli.md has no table that starts with %q", header)
	}
	kinds := map[int][]string{}
	for kind := kv.Internal; kind <= kv.KindMax; kind++ {
		code := exitCode(&kv.Error{Kind: kind})
		kinds[code] = append(kinds[code], kind.String())
	}
	want := header
	for _, code := range slices.Sorted(maps.Keys(kinds)) {
		want += fmt.Sprintf("| %d | %s |\n", code, strings.Join(kinds[code], ", "))
	}
	if *update {
		if err := os.WriteFile(path, []byte(strings.Replace(string(page), got, want, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Error("docs/build/kvcli.md is out of date: run go test ./internal/cli -run TestExitCodeTable -update")
	}
}
