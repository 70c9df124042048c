package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestWatchPrints transactions as lines, from a place on, and to a command.
func TestWatchPrints(t *testing.T) {
	a := newTestApp("")
	from := strings.TrimSpace(a.must(t, "del", "none", "-o", "raw"))
	for _, args := range [][]string{{"put", "a", "1"}, {"put", "b", "2"}, {"put", "a", "3"}, {"del", "a"}} {
		a.must(t, args...)
	}
	out, talk, code := a.run("watch", "a", "--from", from, "--prev", "--limit", "3")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if code != 0 || len(lines) != 3 || !strings.Contains(talk, "watching from w1.") {
		t.Fatalf("exit code %d, %q, %q", code, talk, out)
	}
	var second struct{ Kind, Key, Value, Prev, Resume string }
	if err := json.Unmarshal([]byte(lines[1]), &second); err != nil || second.Kind != "put" || second.Value != "3" || second.Prev != "1" || second.Resume == "" {
		t.Errorf("%v: %s", err, lines[1])
	}
	if !strings.HasPrefix(lines[2], `{"kind":"delete","key":"a","value":null,`) {
		t.Error(lines[2])
	}
	out, talk, code = a.run("watch", "--from", from, "--limit", "4", "--", "sh", "-c", `cat; test "$KVD_RESUME"`)
	if code != 0 || strings.Count(out, "\n") != 4 || strings.Count(out, `"resume":"w1.`) != 4 {
		t.Errorf("exit code %d, %q, %q", code, talk, out)
	}
	for _, limit := range []string{"4", "3"} { // one run gets all, but not more than the limit
		out, talk, code = a.run("watch", "--from", from, "--batch", "--limit", limit, "--", "wc", "-l")
		if code != 0 || strings.TrimSpace(out) != limit {
			t.Errorf("a batch of %s: exit code %d, %q, %q", limit, code, talk, out)
		}
	}
	if _, talk, code = a.run("watch", "--from", from, "--", "false"); code != exitError || !strings.Contains(talk, "resume with --from w1.") {
		t.Errorf("exit code %d, %q", code, talk)
	}
	for _, args := range [][]string{{"a", "b"}, {"--limit", "-1"}, {"--from", "yesterday"}, {"a", "--"}, {"--batch"}} {
		if _, _, code := a.run(append([]string{"watch"}, args...)...); code != exitUsage {
			t.Errorf("watch %q: exit code %d", args, code)
		}
	}
}

// A newer position would skip changes, so the usual remedy for an old read must not be given.
func TestWatchThatIsTooOldStartsOver(t *testing.T) {
	a := newTestApp("")
	from := strings.TrimSpace(a.must(t, "put", "k", "v", "-o", "raw"))
	a.intercept(t, func(s *kv.Submission) bool { return refuse(s, kv.Error{Kind: kv.TooOld, Message: "too old"}) })
	if _, talk, code := a.run("watch", "--from", from); code != exitError || !strings.Contains(talk, "--initial") || strings.Contains(talk, "newer") {
		t.Errorf("exit code %d, %q", code, talk)
	}
}
