package cli

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/client/kvtest"
	heldtest "github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/kv"
)

// commandsOf returns every command that does not merely group others, by path.
func commandsOf(m mode) map[string]*cobra.Command {
	all := map[string]*cobra.Command{}
	for next := newRoot(&invocation{app: &app{mode: m}}).Commands(); len(next) > 0; next = next[1:] {
		if next = append(next, next[0].Commands()...); next[0].Runnable() && !next[0].HasSubCommands() {
			all[commandLine{cmd: next[0]}.path()] = next[0]
		}
	}
	return all
}

// sampleArguments holds valid arguments for the commands that need some.
var sampleArguments = map[string]string{
	"put": "a 5", "append": "log/ 5", "get": "a", "del": "a", "cas": "a 5 --expect-value 2", "add": "a 1", "history": "a", "edit": "a", "ttl": "a", "renew": "a 1h",
	"outcome": "x", "explain": "get a", "locate": "a", "split": "a", "merge": "a", "source": "script", "use": "default",
	"lease grant": "1m", "lease keepalive": "1", "lease revoke": "1", "lock": "l", "elect": "g v", "join": "g m", "members": "g",
	"keyspace create": "k", "keyspace set": "k", "keyspace drop": "k", "keyspace force-drop": "k", "keyspace dismiss-writes": "1",
	"user add": "u", "user drop": "u", "user token": "u", "user grant": "u admin", "user revoke": "u admin",
	"move-leader": "2", "move-replica": "2", "drain": "9", "decommission": "9", "end-hold": "1", "user limit": "u", "keyspace limit": "k",
	"import": "--from-dir .", "verify": "--from-dir .", "backup": "other", "restore": "saved", "bench compare": "a b",
	"undo": "a --after -2m --until -1m", "require": "a --expect-value 2", "bench sweep": "--p99 1s",
}

// runScript runs a script, and returns all its output and its exit code.
func (t *testApp) runScript(text string, flags ...string) (string, int) {
	defer func(before globals) { t.defaults = before }(t.defaults)
	t.in = strings.NewReader(text)
	out, talk, code := t.run(flags...)
	return out + talk, code
}

func servingApp(t *testing.T) *testApp { return servingAppAt(t, kv.VersionNewest) }

func servingAppAt(t *testing.T, version kv.Version) *testApp {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	a := newRealApp(t, kvtest.NewServer(&heldtest.TB{TB: t, Version: version}).Target())
	a.defaults.timeout = time.Minute
	return a
}

func TestIneffectiveFlagsExist(t *testing.T) {
	all := commandsOf(modeScript)
	all[""] = newRoot(&invocation{app: &app{}})
	for _, x := range ineffective {
		for name := range strings.SplitSeq(x.commands, ", ") {
			for flag := range strings.FieldsSeq(x.flags) {
				found := false
				for _, cmd := range all {
					found = found || commandLine{cmd: cmd}.is(name) && cmd.Flag(flag) != nil
				}
				if !found {
					t.Errorf("%s has no flag --%s", name, flag)
				}
			}
		}
	}
}

func TestNoCommandIgnoresTheKeyspace(t *testing.T) {
	a := servingApp(t)
	t.Chdir(t.TempDir())
	a.must(t, "backup", "saved")
	if err := os.WriteFile("script", []byte("get a"), 0o600); err != nil {
		t.Fatal(err)
	}
	said := regexp.MustCompile(`"misspelled"|--keyspace has no effect|cannot run in a transaction|needs a transaction`)
	for path := range commandsOf(modeScript) {
		line := path + " --keyspace misspelled " + sampleArguments[path]
		for _, script := range []string{line, "begin\n" + line + "\ncommit"} {
			if got, _ := a.runScript(script); !said.MatchString(got) {
				t.Errorf("%q: %s", script, got)
			}
		}
	}
}

// TestEveryDataFlagHasAnEffect runs each data command with and without each of its flags, inside and
// outside a transaction. The output, a message or the stored data must differ.
func TestEveryDataFlagHasAnEffect(t *testing.T) {
	a := servingApp(t)
	t.Chdir(t.TempDir())
	old := strings.TrimSpace(a.must(t, "put", "a", "1", "-o", "raw"))
	values := map[string]string{
		"at": old, "before": old, "stale-by": "5m", "limit": "1", "from": "b", "to": "b", "after": "a", "prefix": "b", "delimiter": ":",
		"ttl": "1h", "lease": "1", "out": "file", "to-dir": "dir", "expect-value": "9", "expect-version": old,
		"value-file": "missing", "if-at-least": "9", "if-at-most": "0",
	}
	varying := regexp.MustCompile(`[0-9a-f]{15,}|tx ....|\d{4}-[-\d:.T]+Z|"seconds":[\d.]+|"left_ms":(\d)[\d.]*`)
	observe := func(script string) string {
		if got, code := a.runScript("begin\nput a 2 --ttl 1d\nput b/c 3 --no-ttl\ncommit"); code != 0 {
			t.Fatal(got)
		}
		got, _ := a.runScript(script)
		stored, _ := a.runScript("scan\nttl a")
		return varying.ReplaceAllString(got+stored, "$1") // the first digit tells an hour from a day
	}
	for path, cmd := range commandsOf(modeScript) {
		if cmd.GroupID != dataGroup && path != "export" || path == "watch" {
			continue
		}
		for _, form := range []string{"%s", "begin\n%s\ncommit"} {
			line := path + " " + sampleArguments[path]
			plain := observe(fmt.Sprintf(form, line))
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
				// These permit or select what happens anyway. Only a conflict would reveal --peek or --for-update.
				if f.Name == "jsonl" || f.Name == "expect-exists" || f.Name == "without-leases" || f.Name == "max-stale" || f.Name == "keep-ttl" && path == "add" || (f.Name == "peek" || f.Name == "for-update") && form != "%s" || strings.Contains(plain, "cannot run in a transaction") {
					return
				}
				script := fmt.Sprintf(form, line+" --"+f.Name+" "+values[f.Name])
				if got := observe(script); got == plain || strings.Contains(got, "needs an argument") {
					t.Errorf("%q: %s", script, got)
				}
			})
		}
	}
}
