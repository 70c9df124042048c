package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestTenantUnderAPrefix(t *testing.T) {
	t.Chdir(t.TempDir())
	a := newAppAlone(t, "")
	var rows strings.Builder
	for i := range delKeysMax + 1 {
		fmt.Fprintf(&rows, "{\"key\":\"a/%05d\",\"value\":\"abc\"}\n", i)
	}
	write(t, "rows", rows.String())
	a.must(t, "import", "--jsonl", "rows")
	a.must(t, "put", "b/1", "old")
	a.expect(t, "du a/", 0, `"keys":10001,"bytes":100010,"sampled":false`)
	a.must(t, "backup", "saved")
	a.must(t, "put", "b/1", "new")

	a.expect(t, "del --prefix a/ -o raw", 0, "^10001\n$")
	a.expect(t, "du", 0, `"keys":1,"bytes":6,`)

	a.expect(t, "restore saved --replace", exitUsage, "--prefix")
	a.expect(t, "restore saved --prefix= --replace", exitUsage, "empty")
	a.expect(t, "restore saved --prefix a/ --revive-users", exitUsage, "no users")
	a.expect(t, "restore saved --prefix a/0000", 0, `"keys":10,`)
	a.expect(t, "restore saved --prefix a/000", 4, "--replace")
	a.expect(t, "restore saved --prefix a/000 --replace", 0, `"keys":100,`)
	a.expect(t, "get b/1 -o raw", 0, "^new")
}

func TestTupleTenantSparesItsNamesake(t *testing.T) {
	t.Chdir(t.TempDir())
	got, code := newAppAlone(t, "").runScript(`put @("a",1) old
backup saved
put @("a\x00",1) other
del @("a",1)
restore saved --prefix @("a") --replace
count -o raw`)
	if code != exitOK || !strings.Contains(got, "\n2\n") {
		t.Errorf("exit code %d: %s", code, got)
	}
}
