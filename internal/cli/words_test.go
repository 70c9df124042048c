package cli

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// expect runs a command whose words have no spaces. want is a pattern for all that it prints and says.
func (ta *testApp) expect(t *testing.T, line string, code int, want string) {
	t.Helper()
	if out, talk, got := ta.run(strings.Fields(line)...); got != code || !regexp.MustCompile(want).MatchString(out+talk) {
		t.Errorf("%s: exit code %d, %q; want %d, %q", line, got, out+talk, code, want)
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
}

func TestExactBytes(t *testing.T) {
	t.Chdir(t.TempDir())
	a := newTestApp("")
	for _, v := range []string{"@file", `"a"`, "0x00", "b64:x", "-", "--", "--help", "-5", "a\n", "\xff", "__complete"} {
		a.must(t, "put", "--literal", "--", v, v)
		a.must(t, "cas", "--literal", "--expect-value="+v, "--", v, v)
		a.must(t, "get", "--notation", "--out", "value", fmt.Sprintf("0x%x", v))
		if got, err := os.ReadFile("value"); string(got) != v {
			t.Errorf("%q came back as %q, %v", v, got, err)
		}
	}
	a.expect(t, "put -1 one -o raw", 0, "")
	a.expect(t, "cas -1 --expect-value one -2.5", 0, "")
	a.expect(t, "cas -1 --expect-value -2.5 -3", 0, "")
	a.expect(t, "get -1 --out -", 0, "^-3$")
	a.expect(t, "put k -x", exitUsage, "put -- before")
	a.expect(t, "put k 0xz", exitUsage, "add --literal")
	a.expect(t, "put k 0xz --notation", exitUsage, "hexadecimal digits.*--literal")
	a.expect(t, "get a b --out f", exitUsage, "one key")
}

func TestNothingIsObeyedByATerminal(t *testing.T) {
	const word = "a\u009b\x1b\x7f\r"
	a := newTestApp("")
	a.outTTY = true
	a.must(t, "put", word, word)
	for _, format := range output.Formats() {
		for _, args := range [][]string{{"scan"}, {"get", word}, {"get", word, "--out", "-"}, {"export"}, {"get", "@" + word}, {"get", "--notation", "@" + word}, {"--" + word}} {
			if args[0] != "export" && !slices.Contains(args, "--out") { // these refuse most formats
				args = append(args, "-o", format)
			}
			if out, talk, _ := a.run(args...); out+talk == "" || strings.ContainsAny(strings.ReplaceAll(out+talk, "\r\n", ""), word[1:]) {
				t.Errorf("%q as %s: %q", args, format, out+talk)
			}
		}
	}
}

func TestAdviceAsksTheSameCluster(t *testing.T) {
	a := newTestApp("")
	a.usualTarget = kv.AddressDefault
	reachable := a.connect
	a.failWith(errLost)
	a.expect(t, "put k v", exitAmbiguous, `to find out, run: kvcli outcome t-\S+ --target test:1\n`)
	a.connect = reachable
	a.expect(t, "explain put k v --target kvd://h:1?tls=off", exitUnavailable, `; kvcli status --target 'kvd://h:1\?tls=off' shows`)
}

func TestSeveralKeys(t *testing.T) {
	a := newTestApp("begin\nput b/3 v\ndel --prefix b/ -o raw\nget b/1 a -o raw\n")
	for _, k := range []string{"a", "b/1", "b/2", "c", "d"} {
		a.must(t, "put", k, "v")
	}
	a.expect(t, "", exitNotFound, "\n3\na\tv\nline 4: 1 key not found: b/1")
	a.expect(t, "get c x a -o raw", exitNotFound, "^c\tv\na\tv\nkvcli: 1 key not found: x\n$")
	a.expect(t, "del a a x --dry-run -o raw", 0, "^1\n$")
	a.expect(t, "del --prefix b/ --dry-run", 0, `"count":2,"dry_run":true`)
	a.expect(t, "del --prefix=", exitUsage, "--all")
	a.expect(t, "del a --prefix b", exitUsage, "keys, a range, or --all")
	a.expect(t, "del --from b/2 --to d -o raw", 0, "^2\n$")
	a.expect(t, "del a d", 0, `"key":"a".*\n.*"key":"d"`)
	a.expect(t, "scan --keys-only -o raw", 0, "^b/1\n$")
	a.expect(t, "del --all -o raw", 0, "^1\n$")
}

func TestKeysOfOneCommit(t *testing.T) {
	for _, c := range []struct {
		keys, keyBytes int
		want           string
	}{{delKeysMax, 1, "10000 true"}, {delKeysMax + 1, 1, "10000 false"}, {delKeysMax, 4096, "4096 false"}} {
		key := make([]byte, c.keyBytes)
		keys, all, err := keysOfOneCommit(func(yield func(client.Pair, error) bool) {
			for i := 0; i < c.keys && yield(client.Pair{Key: key}, nil); i++ {
			}
		})
		if got := fmt.Sprint(len(keys), all); got != c.want || err != nil {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestSource(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "in ner", "put k \"'v'\"\nuse other\nexit\nput never v\n")
	write(t, "outer", "begin\nsource \"in ner\"\ncommit\nget k -o raw\nput a 'b c'\n")
	write(t, "self", "source self\n")
	a := newTestApp("")
	a.expect(t, "source outer", exitUsage, "\n'v'\nouter line 5: .*use double quotes to quote in a script.*\n$")
	write(t, "quoted", "put k 'w'\n")
	a.expect(t, "source quoted", exitUsage, "single quotes are ambiguous")
	a.expect(t, "get k -o raw", 0, "^'v'\n$")
	a.expect(t, "source self", exitUsage, "^self line 1: scripts are nested 16 deep.*\n$")
	a.expect(t, "source . --keep-going", exitError, "directory")
}

func TestFilesInAndOut(t *testing.T) {
	t.Chdir(t.TempDir())
	a := newAppAlone(t, "")
	for _, list := range []string{"scan", "export", "txs", "locks", "lease list", "members g"} {
		a.expect(t, list+" -o sheet", 0, "^\ufeff\\w+,.*kvd_escaped\r\n$")
	}
	write(t, "bad", "key,value\na,1\nb\n")
	a.expect(t, "import --csv bad", exitUsage, "line 3")
	a.expect(t, "count -o raw", 0, "^0\n")
	write(t, "table", "key;value\napp;=caf\xe9 au lait\napp/port;1\n;lost\n")
	a.expect(t, "import --csv table --encoding latin-1 --allow-skipped", 0, "line 4 has no key")
	a.expect(t, "import --csv table --encoding latin-1 --strict", exitError, "1 key skipped")
	a.expect(t, "scan -o sheet", 0, "app,'=café au lait,")
	for format, flags := range map[string]string{"sheet": "--csv", "json": "--json", "csv": "--cells words --csv"} {
		write(t, "out", a.must(t, "scan", "-o", format))
		a.expect(t, "verify "+flags+" out", 0, `"verified":2,`)
	}
	a.expect(t, "export --to-dir tree", exitError, "app/port.*--jsonl")
}

// TestExamples: every command has some, and their commands, flags and arguments exist.
func TestExamples(t *testing.T) {
	a := newTestApp("")
	tree := func(m mode) *cobra.Command {
		a.mode = m
		root := newRoot(&invocation{app: a.app})
		root.InitDefaultHelpCmd()
		root.InitDefaultCompletionCmd()
		return root
	}
	for all := []*cobra.Command{tree(modeOnce), tree(modePrompt)}; len(all) > 0; all = append(all[1:], all[0].Commands()...) {
		if len(examplesOf(all[0])) == 0 && !all[0].IsAdditionalHelpTopicCommand() {
			t.Errorf("%s has no example", all[0].CommandPath())
		}
	}
	for _, line := range slices.Concat(slices.Collect(maps.Values(examples))...) {
		root, words := tree(modePrompt), strings.Fields(line[:strings.IndexAny(line+"#", "#>")])
		if words[0] == "kvcli" {
			root, words = tree(modeOnce), words[1:]
		}
		cmd, rest, err := root.Find(reorderNegatives(root, words))
		if err = errors.Join(err, cmd.ParseFlags(rest), cmd.ValidateArgs(cmd.Flags().Args())); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	a.expect(t, "lease --help", 0, "Examples:\n  kvcli lease grant")
	a.expect(t, "get --help", 0, `(?s)--out FILE +write .*--certs DIR +directory `)
	a.expect(t, "help scan", 0, `--limit N +maximum number of rows to list; 0 lists all \(default: all, or one screen at the prompt\)\n`)
	a.expect(t, "help formats", 0, "Input that is rejected")
	a.expect(t, "--version", 0, `^kvcli \S+\n$`)
}

func TestDefaultTarget(t *testing.T) {
	a := newTestApp("")
	a.defaults = defaultsOf(func(string) string { return "" })
	a.expect(t, "get k", exitUnavailable, "no node at 127.0.0.1:7411 .use --target or KVD_TARGET")
}
