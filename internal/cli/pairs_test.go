package cli

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// pairForms lists the ways to call a command, where sampleArguments is not enough. A pair of flags
// runs in the first form that accepts it. KEY, SPACE, USER and NODE stand for names that exist or
// are missing, and NEW for a name that was never used.
var pairForms = map[string][]string{
	"put": {"KEY 5", "KEY"}, "append": {"log/ 5", "log/"}, "get": {"KEY"}, "del": {"KEY", ""}, "add": {"KEY 1"}, "history": {"KEY"}, "ttl": {"KEY"}, "renew": {"KEY 1h"},
	"cas":     {"KEY 5 --expect-value=2", "KEY 5", "KEY --expect-value=2", "KEY"},
	"require": {"KEY --expect-value=2", "KEY"},
	"undo":    {"KEY --after=OLD --until=NOW", "KEY --until=NOW"},
	"import":  sourceForms, "verify": sourceForms,
	"backup":  {"NEW", "list saved"},
	"restore": {"saved", "saved --keyspace=SPACE"},
	"elect":   {"g v", "g"}, "lock": {"l", "l -- true"},
	"keyspace create": {"SPACE", "SPACE --scheme=hash"}, "keyspace set": {"SPACE --protect=false"}, "keyspace limit": {"SPACE --requests=none"},
	"keyspace drop": {"SPACE"}, "keyspace force-drop": {"SPACE"},
	"user add": {"USER"}, "user drop": {"USER"}, "user token": {"USER"}, "user limit": {"USER --requests=none"},
	"user grant": {"USER read SPACE"}, "user revoke": {"USER read SPACE"},
	"drain": {"NODE"}, "decommission": {"NODE", "NODE --lost"}, "move-leader": {"2"}, "move-replica": {"2 --from=NODE --to=9"},
	"outcome": {strings.Repeat("1", 32)}, "bench compare": {"result result"},
	"bench run":  {briefRun + "--keys=4", briefRun + "--keys=4 --workload=tx", briefRun + "--workload=bank --accounts=2"},
	"bench load": {"--keys=4", "--workload=bank"}, "bench sweep": {"--p99=1s --rate=50000 --duration=2ms --workers=1 --no-warmup --keys=4"},
}

const briefRun = "--operations=2 --workers=1 --no-warmup "

var sourceForms = []string{"--from-dir=tree", "--csv=table", "--json=array", ""}

// pairValues holds a valid value for each flag that needs more than its type suggests.
var pairValues = map[string]string{
	"keyspace": "SPACE", "output": "json", "at": "OLD", "before": "NOW", "expect-version": "OLD", "until": "NOW", "since": "OLD", "after": "OLD",
	"from": "KEY", "to": "z", "prefix": "KEY", "lease": "LEASE", "expect-value": "2", "value-file": "tree/a", "out": "NEW", "to-dir": "NEW",
	"ttl": "1h", "keep": "1h", "stale-by": "1ms", "max-stale": "1ms", "retention": "1h", "quota": "1GiB", "auto-compact": "1h", "replicas": "3", "scheme": "hash",
	"from-dir": "tree", "csv": "table", "json": "array", "jsonl": "lines", "dialect": "plain", "encoding": "latin-1", "separator": "comma", "cells": "text",
	"key-field": "key", "value-field": "value", "key-column": "key", "value-column": "value", "revisions": "exact", "as": "copy",
	"base": "saved", "identity": "identity", "encrypt-to": "PUBLIC", "s3-addressing": "path", "requests": "none", "bytes": "none", "connections": "none",
	"watch --from": "OLD", "backup --since": "saved", "events --after": "1", "move-leader --to": "NODE", "move-replica --from": "NODE", "move-replica --to": "9",
	"bench run --json": "NEW", "bench sweep --json": "NEW", "html": "NEW", "workload": "get", "mix": "read=1", "distribution": "uniform", "value-bytes": "64", "rate": "10000",
	"duration": "5ms", "warmup": "1ms", "audit-stale": "1ms", "skip-lines": "0", "tx-reads": "1", "tx-cross": "-1",
}

// waiting matches the lines that run until they are interrupted.
var waiting = regexp.MustCompile(`^(watch|lock|elect|join|lease keepalive|drain|decommission)\b|--follow`)

// pairWorld is a cluster in which the key a has a TTL, and the key b does not exist.
type pairWorld struct {
	*testApp
	t     *testing.T
	fixed []string       // pairs of a placeholder and its value
	seen  map[string]int // the exit codes of the lines that have run
}

func newPairWorld(t *testing.T) *pairWorld {
	w := &pairWorld{testApp: servingApp(t), t: t, seen: map[string]int{}}
	w.editWith(t, "true")
	t.Chdir(t.TempDir())
	if err := os.Mkdir("tree", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"tree/a": "5", "table": "key,value\na,5\n", "lines": `{"key":"a","value":"5"}`, "array": `[{"key":"a","value":"5"}]`, "script": "get a",
	} {
		write(t, name, text)
	}
	result := func(line string) string { return strings.TrimSpace(w.must(t, strings.Fields(line)...)) }
	w.restoreNames("keyspace", "user")
	result("bench run --keys=4 --json=result " + briefRun)
	result("keyspace create gone")
	result("user grant app write gone")
	old := result("put a 1 -o raw")
	result("backup saved") // it holds a keyspace that is missing later
	w.restoreNames("keyspace", "put")
	w.fixed = []string{"OLD", old, "NOW", result("put c 1 -o raw"), "LEASE", result("lease grant 1h -o raw"), "PUBLIC", result("backup keygen identity")}
	return w
}

// restoreNames reverts what the commands may have done to the names that exist or are missing.
func (w *pairWorld) restoreNames(commands ...string) {
	for _, command := range commands {
		var script string
		switch command {
		case "keyspace", "restore":
			script = "keyspace create shop\nkeyspace set shop --protect=false\nkeyspace drop gone --yes\nkeyspace drop copy --yes"
		case "user":
			script = "user add app\nuser drop nobody"
		case "drain", "decommission":
			script = command + " 1 --undo"
		case "put", "cas", "add", "del", "import", "undo", "renew":
			script = "begin\nput a 2 --ttl 1h\ndel b\nuse shop\nput a 2 --ttl 1h\ndel b\ncommit"
		}
		w.runScript(script, "--keep-going") // some lines find nothing to do
	}
}

// runPair runs a command with flags, and reports whether one of its forms accepted them.
func (w *pairWorld) runPair(path string, names []string, flags ...*pflag.Flag) bool {
	forms := pairForms[path]
	if forms == nil {
		forms = []string{sampleArguments[path]}
	}
	return slices.ContainsFunc(forms, func(form string) bool {
		given, words := []string{path}, strings.Fields(form)
		for _, f := range slices.Compact(slices.Clone(flags)) {
			words = slices.DeleteFunc(words, func(word string) bool { return strings.HasPrefix(word+"=", "--"+f.Name+"=") })
			given = append(given, pairFlag(path, f))
		}
		line := strings.NewReplacer(slices.Concat(names, w.fixed)...).Replace(strings.Join(append(given, words...), " "))
		if _, ran := w.seen[line]; !ran {
			w.seen[line] = w.runLine(strings.ReplaceAll(line, "NEW", fmt.Sprint("new", len(w.seen))))
		}
		return w.seen[line] != exitUsage
	})
}

func (w *pairWorld) runLine(line string) (code int) {
	args, patience := strings.Fields(line), time.Minute
	if waiting.MatchString(line) {
		patience = 20 * time.Millisecond
	}
	command, script := args[0], ""
	switch command {
	case "begin":
		args, script = nil, line+"\nrollback"
	case "require":
		args, script = nil, "begin\n"+line+"\ncommit"
	case "commit", "rollback", "retry":
		args, script = nil, "begin\nget a\n"+line
	}
	talk, code := w.runFor(w.t, patience, args, script)
	if isBrokenReport(talk, code) {
		w.t.Errorf("%s: exit code %d: %s", line, code, talk)
	}
	for said := range strings.Lines(talk) {
		if strings.Contains(said, "warning:") && !w.isTrue(said, line, code) {
			w.t.Errorf("%s: exit code %d, and a warning that is untrue or unknown: %s", line, code, said)
		}
	}
	if code == exitOK || code == exitInterrupted {
		w.restoreNames(command)
	}
	return code
}

func pairFlag(path string, f *pflag.Flag) string {
	if f.NoOptDefVal != "" {
		return "--" + f.Name
	}
	value := "2"
	if f.Value.Type() == "duration" {
		value = "2s"
	}
	return "--" + f.Name + "=" + cmp.Or(pairValues[path+" --"+f.Name], pairValues[f.Name], value)
}

// isTrue compares a warning with the state of the cluster after the line that printed it.
func (w *pairWorld) isTrue(warning, line string, code int) bool {
	switch {
	case strings.Contains(warning, "the TTL or lease of"):
		space := "default"
		if strings.Contains(line, "--keyspace=shop") {
			space = "shop"
		}
		out, _, found := w.run("ttl", "a", "--keyspace", space)
		return code == exitOK && found == exitOK && strings.Contains(out, `"expires":null`)
	case strings.Contains(warning, `keyspace "gone" does not exist`):
		_, _, found := w.run("count", "--keyspace", "gone")
		return found == exitNotFound
	case strings.Contains(warning, "has one replica"):
		return true // the cluster has one node
	}
	return false
}

// TestPairsOfFlags runs every command with every pair of its flags, with names that exist and with
// missing ones. None may panic, fail silently, or warn of something that did not happen.
func TestPairsOfFlags(t *testing.T) {
	testenv.Long(t)
	w, all := newPairWorld(t), commandsOf(modeOnce)
	existing := []string{"KEY", "a", "SPACE", "shop", "USER", "app", "NODE", "1"}
	missing := []string{"KEY", "b", "SPACE", "gone", "USER", "nobody", "NODE", "7"}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		flags := []*pflag.Flag{all[path].Flag("keyspace"), all[path].Flag("output")}
		all[path].LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "s3-endpoint" { // it would make kvcli connect elsewhere
				flags = append(flags, f)
			}
		})
		began, accepted := time.Now(), 0
		w.runPair(path, existing)
		w.runPair(path, missing)
		for i, f := range flags {
			for _, g := range flags[:i+1] { // with itself, a flag runs alone
				if w.runPair(path, existing, g, f) {
					accepted++
				}
				w.runPair(path, missing, g, f)
				w.runPair(path, missing, flags[0], g, f) // in the missing keyspace
			}
		}
		t.Logf("%s: %d pairs accepted in %v", path, accepted, time.Since(began).Round(time.Millisecond))
		if accepted == 0 {
			t.Errorf("%s: every line was refused", path)
		}
	}
}
