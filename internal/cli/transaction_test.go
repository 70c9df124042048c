package cli

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// versionLine is a version alone on a line.
var versionLine = regexp.MustCompile(`(?m)^[0-9]{18}$`)

// script runs lines and returns what they print and the exit code.
func (ta *testApp) script(args []string, lines ...string) (out, talk string, code int) {
	ta.out.Reset()
	ta.err.Reset()
	ta.app.in = strings.NewReader(strings.Join(lines, "\n"))
	ta.app.mode = modeOnce
	code = ta.app.report(context.Background(), args)
	return ta.out.String(), stable(ta.err.String()), code
}

// overwrite sets a key behind the back of whoever runs.
func (ta *testApp) overwrite(t *testing.T, key, value string) func() {
	db := ta.other(t)
	return func() {
		if _, err := db.Put(t.Context(), []byte(key), []byte(value)); err != nil {
			t.Error(err)
		}
	}
}

func TestConflict(t *testing.T) {
	for _, c := range []struct {
		name       string
		key, value string // what another client writes before the commit
		lines      string
		out, talk  string
		code       int
	}{
		{"overtaken", "a", "2", "begin\nget a\nput b 1\ncommit", "1\n", "line 4: key \"a\": modified after", exitConflict},
		{"nothing read", "a", "2", "begin\nput a 1\ncommit\nget a", "V\n1\n", "", 0},
		{"phantom", "user:2", "x", "begin\nscan user:\nput b 1\ncommit", "", "key \"user:2\": modified after", exitConflict},
		{"retry of what is the same", "a", "1", "begin\nget a\nput b 1\ncommit\nretry\ncommit\nget b", "1\nV\n1\n", "line 4", exitConflict},
		{"retry of what has changed", "a", "2", "begin\nget a\nput b 1\ncommit\nretry\nget b\nrollback\nget b", "1\n", "line 5: get a returned 1 before but returns 2 now, so the later commands were not run", exitConflict},
		{"other rows", "user:2", "x", "begin\nscan user:\nput b 1\ncommit\nretry\nrollback", "", "scan user: returned 0 rows before but returns 1 row now", exitConflict},
		{"other count", "user:2", "x", "begin\ncount user:\nput b 1\ncommit\nretry\nrollback", "0\n", "count user: returned 0 before but returns 1 now", exitConflict},
		{"other values", "a", "9", "begin\nscan a\nput b 1\ncommit\nretry\nrollback", "a\t1\n", "scan a returned 1 row before but returns different data now", exitConflict},
		{"gone", "n", "9", "begin\nget a\nget none\nadd n 5\ncas a --expect-value 1 2\nget n\ncommit\nretry\nrollback", "1\n5\n", "get n returned 5 before but returns 14 now", exitNotFound},
		{"cas", "a", "9", "begin\ncas a --expect-value 1 2\ncommit\nretry\nrollback", "", "cas a succeeded before but would fail now", exitConflict},
		{"cas that was refused", "a", "9", "begin\ncas a --expect-value 3 2\nput b 1\ncommit\nretry\nrollback", "", "cas a returned 1 before but returns 9 now", exitConflict},
		{"a failed one takes nothing", "a", "2", "begin\nget a\nput b 1\ncommit\nput b 2\nscan\ncommit", "1\n", "line 5: the transaction (tx 3f2a…) has failed: use retry", exitConflict},
		{"retry of an open one", "b", "2", "begin\nget a\nput c 1\nretry\ncommit\nget c", "1\nV\n1\n", "", 0},
		{"begin after rollback", "a", "2", "begin\nget a\nput b 1\ncommit\nrollback\nbegin\nget a\ncommit", "1\n2\nV\n", "line 4", exitConflict},
		{"begin gives a refused one up", "a", "2", "begin\nget a\nput b 1\ncommit\nbegin\nget a\ncommit", "1\n2\nV\n", "the failed transaction (tx 3f2a…) was rolled back", exitConflict},
		{"begin gives an open one not up", "b", "2", "begin\nget a\nbegin\nput c 1\ncommit\nget c", "1\nV\n1\n", "line 3: a transaction (tx 3f2a…) is open", exitUsage},
	} {
		a := newTestApp("")
		a.must(t, "put", "a", "1")
		a.beforeCommit(t, 1, a.overwrite(t, c.key, c.value))
		out, talk, code := a.script([]string{"-o", "raw", "--keep-going"}, strings.Split(c.lines, "\n")...)
		if got := versionLine.ReplaceAllString(out, "V"); got != c.out || !strings.Contains(talk, c.talk) || c.talk == "" && talk != "" || code != c.code {
			t.Errorf("%s: printed %q, want %q; said %q, want %q; exit code %d, want %d", c.name, got, c.out, talk, c.talk, code, c.code)
		}
		if a.session != nil {
			t.Errorf("%s: a transaction is left", c.name)
		}
	}
}

// A script stops at the conflict, as at every error.
func TestConflictEndsAScript(t *testing.T) {
	a := newTestApp("")
	_, talk, code := a.script(nil, "begin", "get a", "put b 1", "commit", "put c 1")
	if code != exitNotFound {
		t.Errorf("get of a missing key: exit code %d: %s", code, talk)
	}
	a.must(t, "put", "a", "1")
	a.beforeCommit(t, 1, a.overwrite(t, "a", "2"))
	_, talk, code = a.script(nil, "begin", "get a", "put b 1", "commit", "put c 1")
	if code != exitConflict || strings.Count(talk, "\n") != 1 {
		t.Errorf("exit code %d, said %q", code, talk)
	}
	if _, _, code := a.run("get", "c"); code != exitNotFound {
		t.Error("the line after the conflict has run")
	}
}

// A commit that timed out and was not sent says so: it is no unknown outcome.
func TestCommitThatWasNotSent(t *testing.T) {
	a := newTestApp("")
	if _, talk, code := a.script(nil, "begin", "put a 1", "commit --timeout 1ns"); code != exitTimeout || !strings.Contains(talk, "; nothing was written: raise --timeout") {
		t.Errorf("exit code %d, said %q", code, talk)
	}
}

func TestUnknownOutcome(t *testing.T) {
	advice := regexp.MustCompile(`(\w{32}) may or may not have been written; to find out, run: kvcli outcome (\S+)`)
	for outcome, applied := range map[string]bool{"committed": true, "aborted": false} {
		a := newTestApp("")
		a.must(t, "count") // so that the short timeout need not cover the connection
		a.intercept(t, func(s *kv.Submission) bool { return loseCommit(s, applied) })
		_, talk, code := a.script(nil, "begin", "put a 1", "commit --timeout 500ms")
		names := advice.FindStringSubmatch(a.err.String())
		if code != exitAmbiguous || names == nil || strings.Contains(talk, "rolled back") {
			t.Fatalf("exit code %d, said %q", code, talk)
		}
		// It has ended: another attempt could do it twice.
		_, talk, code = a.script([]string{"--keep-going"}, "begin", "put b 1", "commit --timeout 500ms", "retry")
		if code != exitAmbiguous || !strings.Contains(talk, "line 4: no transaction is open") {
			t.Errorf("exit code %d, said %q", code, talk)
		}
		a.intercept(t, func(s *kv.Submission) bool {
			s.Caller.Answer(&kv.Response{Outcome: kv.OutcomeUnknown}, nil)
			return true
		})
		a.expect(t, "outcome --timeout 500ms -- "+names[2], exitAmbiguous, "cannot be determined now")
		a.intercept(t, nil)
		for _, name := range names[1:] {
			a.expect(t, "outcome -o raw -- "+name, exitOK, "^"+outcome+"\n$")
		}
	}
}

func TestOutcomeThatIsNotToBeHad(t *testing.T) {
	for _, kind := range []kv.Kind{kv.Unavailable, kv.Timeout, kv.NotLeader} {
		a := newTestApp("")
		a.failWith(kv.Errorf(kind, "nobody answers"))
		if out, talk, code := a.run("outcome", "t-"+kv.TxID{1}.String()); code != exitAmbiguous || out != "" || !strings.Contains(talk, "nobody answers") {
			t.Errorf("%s: exit code %d, printed %q, said %q", kind, code, out, talk)
		}
	}
}

func TestTransactionsNeedLines(t *testing.T) {
	a := newTestApp("")
	for _, args := range [][]string{{"begin"}, {"commit"}, {"rollback"}, {"retry"}} {
		if _, talk, code := a.run(args...); code != exitUsage || !strings.Contains(talk, "a prompt or a script") {
			t.Errorf("%q: exit code %d, %s", args, code, talk)
		}
	}
}

func TestTransactionAtThePrompt(t *testing.T) {
	ed := &fakeEditor{lines: []string{
		"begin", "get a", "put b 1", "commit", // refused
		"retry", "rollback",
		"use other", "begin ro", "put x 1", "commit", "use default",
		"begin", "put c 1", "exit",
	}}
	a := newAppAlone(t, "")
	a.must(t, "put", "a", "1")
	a.must(t, "keyspace", "create", "other")
	a.inTTY, a.outTTY, a.errTTY = true, true, true
	a.edit = func(lineCompleter) (editor, error) { return ed, nil }
	a.beforeCommit(t, 1, a.overwrite(t, "a", "2"))
	_, talk, code := a.run()
	talk = stable(talk)
	if code != 0 || !strings.Contains(talk, "(tx 3f2a…) was still open and was rolled back") || !strings.Contains(talk, "nothing was written: use retry to run") {
		t.Errorf("exit code %d, said %s", code, talk)
	}
	want := []string{
		"kvd> ", "kvd(tx 3f2a…)> ", "kvd(tx 3f2a…)> ", "kvd(tx 3f2a…)*> ", "kvd(tx 3f2a…)!> ", "kvd(tx 3f2a…)!> ", "kvd> ",
		"kvd:other> ", "kvd:other(ro 06:00:00.000)> ", "kvd:other(ro 06:00:00.000)> ", "kvd:other> ",
		"kvd:default> ", "kvd:default(tx 3f2a…)> ", "kvd:default(tx 3f2a…)*> ",
	}
	if got := stable(strings.Join(ed.prompts, "|")); got != strings.Join(want, "|") {
		t.Errorf("the prompts were\n%s\nwant\n%s", got, strings.Join(want, "|"))
	}
	if _, _, code := a.run("get", "c"); code != exitNotFound {
		t.Error("what was rolled back is there")
	}
}

// Ctrl-C is told once, and the open transaction is not committed.
func TestInterruptedTransaction(t *testing.T) {
	a := newTestApp("begin\nput a 1\nget b\ncommit\n")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	a.intercept(t, func(s *kv.Submission) bool {
		if s.Request.Read == nil {
			return false
		}
		interrupt()
		return refuse(s, kv.Error{Kind: kv.Canceled})
	})
	code := a.report(ctx, nil)
	if talk := a.err.String(); code != exitInterrupted || strings.Count(talk, "interrupted") != 1 {
		t.Errorf("exit code %d, said %q", code, talk)
	}
	a.intercept(t, nil)
	if _, _, code := a.run("get", "a"); code != exitNotFound {
		t.Error("what was interrupted is there")
	}
}

// TestPromptOfThePage: what docs/build/transactions.md shows of a prompt is what one sees.
func TestPromptOfThePage(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "build", "transactions.md"))
	if err != nil {
		t.Fatal(err)
	}
	ed, want := &fakeEditor{}, []string(nil)
	for _, m := range regexp.MustCompile(`(?m)^(kvd[^>\n]*> )(.*)$`).FindAllStringSubmatch(string(page), -1) {
		want, ed.lines = append(want, m[1]), append(ed.lines, m[2])
	}
	if len(want) < 5 {
		t.Fatalf("the page shows %q", want)
	}
	a := newTestApp("")
	a.must(t, "put", "alice", "100")
	a.inTTY, a.outTTY, a.errTTY = true, true, true
	a.edit = func(lineCompleter) (editor, error) { return ed, nil }
	if _, talk, code := a.run(); code != 0 || stable(strings.Join(ed.prompts, "|")) != strings.Join(want, "|") {
		t.Errorf("exit code %d, the prompts were %q, the page has %q; said %s", code, ed.prompts, want, talk)
	}
}

// To complete a key is not to read it in the transaction.
func TestCompletionReadsOutsideOfTheTransaction(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "user:1", "v")
	a.mode = modePrompt
	if _, err := a.execute(t.Context(), []string{"begin"}); err != nil {
		t.Fatal(err)
	}
	if list := a.candidates(t.Context(), []string{"get"}, "us"); len(list) != 1 {
		t.Errorf("completed %q", list)
	}
	a.overwrite(t, "user:2", "v")()
	var out bytes.Buffer
	a.app.out = &out
	for _, line := range []string{"put x 1", "commit"} {
		if _, err := a.execute(t.Context(), strings.Fields(line)); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	if !strings.Contains(out.String(), `"reads":0`) {
		t.Errorf("printed %s", &out)
	}
}

// What is explained fails as it does otherwise, and the request that failed is shown.
func TestExplainOfAConflict(t *testing.T) {
	a := newTestApp("")
	a.traced = true // all commands share the first connection
	a.must(t, "put", "a", "1")
	conflict := func(timing *kv.Timing) (out, talk string, code int) {
		a.intercept(t, func(s *kv.Submission) bool {
			return s.Request.Commit != nil && refuse(s, kv.Error{Kind: kv.Conflict, Message: "overtaken", Timing: timing})
		})
		return a.script([]string{"-o", "csv"}, "begin", "get a", "put b 1", "explain commit")
	}
	const anchor = `\n1,commit,\d+,anchor,1,[\d.:]+,0,[\d.]+,`
	out, talk, code := conflict(nil)
	if code != exitConflict || !regexp.MustCompile(anchor+`,,,,,\d+,,conflict,overtaken\n$`).MatchString(out) ||
		!strings.HasPrefix(talk, "line 4: overtaken") {
		t.Errorf("exit code %d, printed %q, said %q", code, out, talk)
	}
	out, _, code = conflict(&kv.Timing{Spent: kv.Spent{LockWait: 7 * time.Millisecond}})
	if code != exitConflict || !regexp.MustCompile(anchor+`,7,0,0,0,\d+,,conflict,overtaken\n$`).MatchString(out) {
		t.Errorf("exit code %d, printed %q", code, out)
	}
	refused := client.RPCInfo{
		Method: "commit", Err: &kv.Error{Kind: kv.Conflict, Timing: &kv.Timing{}},
		Participants: []client.RPCInfo{{
			Method: "prepare", Role: client.RoleParticipant, Partition: 11, Node: "db2:7411", Bytes: 30,
			Elapsed: 9 * time.Millisecond, Staged: 3 * time.Millisecond, Spent: kv.Spent{Consensus: 5 * time.Millisecond},
		}},
	}
	c := &invocation{app: a.app, globals: a.defaults, format: output.CSV}
	err := c.requests(t.Context(), c, []client.RPCInfo{refused})
	if err != nil || !strings.HasSuffix(a.out.String(), "\n1,prepare,11,participant,,db2:7411,0,9,3,0,0,5,0,30,,ok,\n") {
		t.Errorf("the participant of a refused commit is printed as %q: %v", &a.out, err)
	}
	a.expect(t, "explain get a -o raw", exitOK, `^1\tread\t\d+\treader\t`)
}
