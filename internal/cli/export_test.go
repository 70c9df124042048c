package cli

import (
	"strings"
	"testing"
)

func TestExportRefusesAFileAsItsPrefix(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "out.csv", "kept")
	for _, args := range []string{"--jsonl out.jsonl", "--jsonl out.json", "--csv out.csv", "--csv OUT.CSV", "out.jsonl.gz", "-o sheet out.csv"} {
		if _, talk, code := a.run(strings.Fields("export " + args)...); code != exitUsage || !strings.Contains(talk, "> FILE") {
			t.Errorf("export %s: exit code %d: %s", args, code, talk)
		}
	}
	if got := a.must(t, "export", "--csv", "--literal", "out.csv"); !strings.Contains(got, "kept") {
		t.Errorf("export with --literal: %q", got)
	}
}
