package cli

import (
	"os"
	"strings"
	"testing"
)

func TestOutputsAreCheckedFirst(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "file", "recordcount=5")
	a := newTestApp("")
	for line, want := range map[string]int{
		"bench run --json missing/r": exitError, "bench run --html .": exitError, "bench run --json file --html file/r": exitError,
		"bench sweep --p99 1s --json missing/r": exitError, "get k --out missing/v": exitError,
		"export --to-dir file": exitError, "export --to-dir file/a/b": exitError,
		"bench run --json r --html ./r": exitUsage, "bench run --workload-file file --json file": exitUsage, "bench run --json -": exitUsage,
		"bench run --json r --server-pids 1073741824": exitUsage, "bench run --html r --device no-such-device": exitUsage,
	} {
		if _, talk, code := a.run(strings.Fields(line)...); code != want || a.connects > 0 {
			t.Errorf("%s: exit code %d after %d connections, want %d before the first: %s", line, code, a.connects, want, talk)
		}
	}
	readOnly, err := os.Open("file")
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	a.app.out = readOnly
	for _, line := range []string{"bench run", "bench load", "export", "backup saved", "import --jsonl file"} {
		if _, talk, code := a.run(strings.Fields(line)...); code != exitError || !strings.Contains(talk, "standard output") {
			t.Errorf("%s: exit code %d: %s", line, code, talk)
		}
	}
	left, _ := os.ReadDir(".")
	if text, _ := os.ReadFile("file"); len(left) != 1 || string(text) != "recordcount=5" {
		t.Errorf("the checks have left %v, and the file holds %q", left, text)
	}
}
