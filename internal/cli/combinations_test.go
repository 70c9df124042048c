package cli

import (
	"context"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	combinationSeed  = flag.Uint64("combination-seed", 1, "seed of TestCombinations")
	combinationLines = flag.Int("combinations", 16, "number of lines that TestCombinations runs for each command")
)

// oddWords holds values for flags and arguments. It has no address, and no path outside the directory.
var oddWords = []string{
	"", `""`, "a", "b", "a/", "0", "1", "2", "-1", "18446744073709551615", "1ms", "1h", "-1s", "none", "0xff", "-", "script", "saved", "list",
	"default", "hashed", "etcd", "_expiry", "missing", "admin", "read", "hash", "revisioned", "csv", "raw", "table", "2026-11-24T10:00:00Z", "1@", "w1.1.1.1", "a,a",
}

// takesAddress matches the help of the flags that would make kvcli connect elsewhere.
var takesAddress = regexp.MustCompile(`(?i)host|url|addr|endpoint`)

// randomLine returns a command with some of its flags, and mostly with valid arguments.
func randomLine(r *rand.Rand, path string, cmd *cobra.Command) []string {
	word := func() string { return oddWords[r.IntN(len(oddWords))] }
	args := strings.Fields(sampleArguments[path])
	switch i := r.IntN(len(args) + 1); {
	case r.IntN(2) == 0:
	case i == len(args):
		args = append(args, word())
	case r.IntN(4) == 0:
		args = args[:i]
	default:
		args[i] = word()
	}
	var flags []*pflag.Flag
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !takesAddress.MatchString(f.Name + f.Usage) {
			flags = append(flags, f)
		}
	})
	for range min(r.IntN(4), len(flags)) {
		switch f := flags[r.IntN(len(flags))]; {
		case f.NoOptDefVal != "":
			args = append(args, "--"+f.Name)
		case f.Value.Type() == "duration":
			args = append(args, "--"+f.Name, []string{"0", "1ns", "1s", "-1s", "100000d"}[r.IntN(5)])
		case strings.Contains(f.Value.Type(), "int"):
			args = append(args, "--"+f.Name, []string{"0", "1", "3", "-1"}[r.IntN(4)])
		default:
			args = append(args, "--"+f.Name, word())
		}
	}
	if r.IntN(2) == 0 {
		args = append(args, "--notation")
	}
	if r.IntN(2) == 0 {
		args = append(args, "--keyspace", []string{"hashed", "etcd", "_expiry", "missing"}[r.IntN(4)])
	}
	if r.IntN(2) == 0 {
		args = append(args, "-o", []string{"table", "json", "csv", "raw", "sheet"}[r.IntN(5)])
	}
	return append(strings.Fields(path), args...)
}

// TestCombinations gives every command random flags and names, alone and in a transaction. None may
// panic, fail silently, or print a message whose format does not fit its arguments.
func TestCombinations(t *testing.T) {
	a := servingApp(t)
	t.Chdir(t.TempDir())
	a.must(t, "keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "2")
	a.must(t, "keyspace", "create", "etcd", "--scheme", "revisioned")
	a.must(t, "put", "a", "2", "--ttl", "1h")
	a.must(t, "backup", "saved")
	if err := os.WriteFile("script", []byte("get a"), 0o600); err != nil {
		t.Fatal(err)
	}
	all, r := commandsOf(modeScript), rand.New(rand.NewPCG(*combinationSeed, 0))
	for _, path := range []string{"bench load", "bench run", "bench sweep"} { // they would fill the keyspaces
		delete(all, path)
	}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		for i := range *combinationLines {
			line := randomLine(r, path, all[path])
			args, script := line, ""
			if i%4 == 0 {
				args, script = nil, "begin\nput a 3\n"+strings.Join(line, " ")+"\ncommit\n"
			}
			if talk, code := a.runFor(t, 100*time.Millisecond, args, script); isBrokenReport(talk, code) {
				t.Errorf("%q: exit code %d: %s", line, code, talk)
			}
		}
	}
}

// isBrokenReport reports whether a command failed silently, or printed a malformed message.
func isBrokenReport(talk string, code int) bool {
	return code != exitOK && talk == "" || strings.Contains(talk, "%!") || strings.Contains(talk, "runtime error")
}

// runFor interrupts the commands that wait, such as watch. An early interrupt only tests less.
func (ta *testApp) runFor(t *testing.T, patience time.Duration, args []string, stdin string) (talk string, code int) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	defer func(before globals) {
		ta.defaults, ta.session = before, nil
		if p := recover(); p != nil {
			t.Errorf("%q with the input %q panics: %v\n%s", args, stdin, p, debug.Stack())
		}
	}(ta.defaults)
	ta.out.Reset()
	ta.err.Reset()
	ta.in, ta.mode = strings.NewReader(stdin), modeOnce
	code = ta.report(ctx, append([]string{}, args...)) // cobra replaces nil with the process's arguments
	return ta.err.String(), code
}

// TestRemovalWarningIsTrue checks that a transaction warns only of the keys that it leaves permanent.
func TestRemovalWarningIsTrue(t *testing.T) {
	a := servingApp(t)
	for then, warns := range map[string]bool{"get k": true, "del k": false, "del --prefix k": false, "put k 3 --ttl 1h": false} {
		got, code := a.runScript("put k 1 --ttl 1h\nbegin\nput k 2\n" + then + "\ncommit")
		if code != exitOK || strings.Contains(got, "will not expire") != warns {
			t.Errorf("%s: exit code %d: %s", then, code, got)
		}
	}
}
