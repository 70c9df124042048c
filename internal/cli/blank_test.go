package cli

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// mayBeEmpty gives the reason for each flag, argument and variable that accepts the empty string.
var mayBeEmpty = map[string]string{
	"scan --from": readBound, "count --from": readBound, "export --from": readBound,
	"scan --to": readBound, "count --to": readBound, "export --to": readBound,
	"scan 1": readBound, "count 1": readBound, "export 1": readBound, "list 1": readBound, "watch 1": readBound, "locks 1": readBound,
	"du 1": readBound, "du --from": readBound, "du --to": readBound,
	"list --after": readBound, "list --delimiter": "a listing without a delimiter has no groups",
	"put 2": emptyValue, "append 2": emptyValue, "cas 2": emptyValue, "cas --expect-value": emptyValue, "elect 2": emptyValue, "join 3": emptyValue,
	"del --expect-value": emptyValue, "add --expect-value": emptyValue, "require --expect-value": emptyValue,
	"KVCLI_HISTORY":  "it saves no history, which is the safer choice",
	"KVCLI_JOB_":     setByKVCLI,
	"KVD_LOCK_TOKEN": setByKVCLI,
	"KVD_RESUME":     setByKVCLI,
}

const (
	readBound  = "an empty bound of a read leaves the range open"
	emptyValue = "the empty string is an ordinary value"
	setByKVCLI = "kvcli sets it for the programs that it starts"
)

// blankRefusal matches the refusals of kvcli, and of the parsers of numbers and durations.
var blankRefusal = regexp.MustCompile(`is empty|but empty|invalid argument ""|invalid argument "\\"\\""|specify the interval`)

// checkBlank runs a line from a shell and from a script, and requires a refusal without any effect
// unless mayBeEmpty lists name.
func checkBlank(t *testing.T, name string, args []string) {
	t.Helper()
	words := slices.Clone(args)
	words[slices.Index(words, "")] = `""`
	for _, run := range []func(*testApp) (string, int){
		func(a *testApp) (string, int) { _, talk, code := a.run(args...); return talk, code },
		func(a *testApp) (string, int) { return a.runScript(strings.Join(words, " ")) },
	} {
		a := newTestApp("")
		a.defaults.target = "elsewhere:1" // an accepted command ends at once
		talk, code := run(a)
		if strings.Contains(talk, "unknown command") || name == "undo 1" && a.connects > 0 && a.mode == modeOnce && strings.HasPrefix(talk, "line 1") {
			continue // use and exit need a script, in which undo "" is how to select all keys
		}
		if refused := code == exitUsage && a.connects == 0 && blankRefusal.MatchString(talk); refused != (mayBeEmpty[name] == "") {
			t.Errorf("%q: exit code %d after %d connections: %s", args, code, a.connects, talk)
		}
	}
}

// TestEmptyFlags gives every flag of every command what an unset variable would give it.
func TestEmptyFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	for path, cmd := range commandsOf(modeScript) {
		check := func(f *pflag.Flag) {
			if f.NoOptDefVal != "" {
				return
			}
			line := strings.Fields(path + " " + sampleArguments[path])
			if i := slices.Index(line, "--"+f.Name); i >= 0 {
				line = slices.Delete(line, i, i+2)
			}
			if path == "del" && f.Name != "keyspace" && !slices.Contains(conditionFlags, f.Name) && cmd.LocalFlags().Lookup(f.Name) != nil || f.Name == "value-file" {
				line = slices.Delete(line, min(2, len(line)-1), min(3, len(line))) // the flag replaces this argument
			}
			if path == "explain" { // its own flags precede the inner command
				line = line[:1]
			}
			if path == "undo" && f.Name == "since" {
				line = slices.Delete(line, 2, 4)
			}
			checkBlank(t, path+" --"+f.Name, slices.Concat(line, []string{"--" + f.Name, ""}))
			if f.Shorthand != "" {
				checkBlank(t, path+" --"+f.Name, slices.Concat(line, []string{"-" + f.Shorthand, ""}))
			}
			a := newTestApp("")
			if talk, code := a.runScript(strings.Join(line, " ") + " --" + f.Name + " --verbose"); code != exitUsage || a.connects > 0 {
				t.Errorf("%s --%s takes the next flag as its value: exit code %d: %s", path, f.Name, code, talk)
			}
		}
		cmd.LocalFlags().VisitAll(check)
		cmd.InheritedFlags().VisitAll(check)
	}
}

// TestEmptyArguments leaves each argument of each command empty, including the optional ones.
func TestEmptyArguments(t *testing.T) {
	t.Chdir(t.TempDir())
	samples := maps.Clone(sampleArguments)
	maps.Copy(samples, map[string]string{
		"scan": "a", "count": "a", "du": "a", "export": "a", "list": "a", "watch": "a", "locks": "a", "join": "g m data", "begin": "ro at -1s", "explain": "version",
		"user grant": "u read default a", "user revoke": "u read default a", "move-leader": "2 1", "move-replica": "2 1 3", "get": "a b", "del": "a b",
	})
	for path := range commandsOf(modeScript) {
		for i, word := range strings.Fields(samples[path]) {
			if strings.HasPrefix(word, "--") || path == "explain" {
				break
			}
			args := strings.Fields(samples[path])
			args[i] = ""
			checkBlank(t, path+" "+strconv.Itoa(i+1), append(strings.Fields(path), args...))
		}
	}
	for _, args := range [][]string{{""}, {"explain", "del", "--prefix", ""}, {"lock", "l", "--", ""}, {"watch", "--", ""}} {
		checkBlank(t, "", args)
	}
}

// TestEmptyVariables finds the variables in the source code, and leaves each one empty.
func TestEmptyVariables(t *testing.T) {
	names := map[string]bool{}
	if err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range regexp.MustCompile(`"(KV(?:D|CLI)_[A-Z_]+)`).FindAllSubmatch(text, -1) {
			names[string(m[1])] = true
		}
		return err
	}); err != nil || !names["KVD_TOKEN"] {
		t.Fatalf("found the variables %v: %v", names, err)
	}
	t.Chdir(t.TempDir())
	for name := range names {
		for _, blank := range []string{"", " \n"} {
			a := newTestApp("")
			a.lookupEnv = func(asked string) (string, bool) { return blank, asked == name }
			_, talk, code := a.run("backup", "saved")
			if refused := code == exitUsage && a.connects == 0 && strings.Contains(talk, name); refused != (mayBeEmpty[name] == "") {
				t.Errorf("%s=%q: exit code %d: %s", name, blank, code, talk)
			}
			a.must(t, "version")
			a.must(t, "help", "backup")
		}
	}
}

// TestEmptyNotationDeletesNothing covers the bounds that are empty only after they are decoded.
func TestEmptyNotationDeletesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "empty", "")
	a := newTestApp("")
	a.must(t, "put", "k", "v")
	for _, word := range []string{`""`, "0x", "b64:", "@empty", "-"} {
		for _, line := range []string{"--prefix " + word, "--to z --prefix " + word, "--to z --from " + word, "--from a --to " + word} {
			a.expect(t, "del --notation "+line, exitUsage, "would not limit the deletion")
		}
		a.expect(t, "count -o raw --notation --from "+word, 0, "^1\n$")
	}
	a.expect(t, "import --from-dir . --notation --prefix 0x", exitUsage, "--prefix is empty")
}
