package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// typed runs lines at a prompt, and returns what they print and say.
func (t *testApp) typed(lines ...string) (out, talk string) {
	defer func(s streams, g globals) { t.streams, t.defaults = s, g }(t.streams, t.defaults)
	t.inTTY, t.outTTY, t.errTTY = true, true, true
	t.edit = func(lineCompleter) (editor, error) { return &fakeEditor{lines: lines}, nil }
	out, talk, _ = t.run()
	return out, talk
}

func TestPrintedKeysCanBeTyped(t *testing.T) {
	a := newTestApp("")
	for _, key := range []string{
		`@("user",7)`, `@("user",200)`, `@("a b","\x08\x0c<\xe2\x80\xa8")`, `"log/"@(versionstamp(068b99d97648000100000002))`,
		`"@(1)"`, `"(\"a\")"`, `"{\"b64\":\"AP8=\"}"`, "0x00ff", `@("` + strings.Repeat("k", 2000) + `")`,
	} {
		for format, printed := range map[string]*regexp.Regexp{
			"table": regexp.MustCompile(`\n(.*?)  +\d`), "jsonl": regexp.MustCompile(`"key":(.*),"version"`),
		} {
			a.must(t, "put", "--notation", key, "v")
			word := printed.FindStringSubmatch(a.must(t, "scan", "--keys-only", "-o", format))[1]
			if format == "table" && word != key {
				t.Errorf("%.60s is shown as %.60s", key, word)
			}
			if _, talk, code := a.run("del", word); code != exitUsage || !strings.Contains(talk, "--notation") {
				t.Errorf("del %.60s in a shell: exit code %d: %s", word, code, talk)
			}
			a.must(t, "get", "--notation", word)
			if out, talk := a.typed("del " + word); !strings.Contains(out, "existed  true") {
				t.Errorf("del %.60s at the prompt: %s%s", word, out, talk)
			}
		}
	}
}

func TestTuplesInOutput(t *testing.T) {
	a := newAppAlone(t, "")
	before := strings.TrimSpace(a.must(t, "del", "none", "-o", "raw"))
	a.must(t, "put", "--notation", `@("u",7)`, `{"name":"A \"B\""}`)
	a.must(t, "put", "pretty", "[\n  \"\u009b\"\n]\n")
	a.must(t, "user", "add", "ann")
	for line, want := range map[string]string{
		`scan -o table`:                       `@\("u",7\) +\{"name":"A \\"B\\""\} .*\npretty +\["\\u009b"\] `,
		`scan -o jsonl`:                       `^\{"key":"\\u0002u\\u0000\\u0015\\u0007","value":"\{`,
		`scan -o csv`:                         `\n0x0275001507,"""\{\\""name`,
		`scan -o raw`:                         "^\x02u\x00\x15\x07\t\\{",
		`locate --notation @("u",7) -o table`: `@\("u",7\)`,
		`user grant ann read default @("u") --notation`: regexp.QuoteMeta(`"grants":["read default 0x027500"]`),
	} {
		a.expect(t, line, exitOK, want)
	}
	a.expect(t, "watch --limit 1 -o table --from "+before, exitOK, `@\("u",7\)`)
	a.expect(t, "user list -o table", exitOK, `read default @\("u"\)`)
	a.expect(t, `get --notation @("u",8)`, exitNotFound, `@\("u",8\): key not found`)
	a.expect(t, `add --notation @("u",7) 1`, exitUsage, `key @\("u",7\)`)
}

// TestScriptsKeepTheirKeys uses the words that resemble the newer notations.
func TestScriptsKeepTheirKeys(t *testing.T) {
	a := newTestApp("")
	if got, code := a.runScript(`put ("a",1) {"b64":"AP8="}` + "\nscan -o raw"); code != exitOK || !strings.HasSuffix(got, `("a",1)	{"b64":"AP8="}`+"\n") {
		t.Errorf("exit code %d: %s", code, got)
	}
	if got, code := a.runScript(`put {"b64":"AP8="} v`); code != exitUsage || !strings.Contains(got, "--literal") {
		t.Errorf("exit code %d: %s", code, got)
	}
	if _, talk := a.typed(`put ("b",1) v`, `put t:("b",1) v`); strings.Count(talk, "write a tuple as") != 2 || a.keys(t) != 1 {
		t.Errorf("the prompt said %s", talk)
	}
}

func TestTupleAsAPrefix(t *testing.T) {
	a := newTestApp("")
	a.typed(`put @("a") 1`, `put @("a", 1) 2`, `put @("a\x00", 1) 3`, `put @("ab", 1) 4`)
	_, talk := a.typed(`del --prefix @("a")`)
	a.expect(t, "scan -o raw", exitOK, "^[^\t]*\t3\n[^\t]*\t4\n$")
	if undo := offered(t, talk); !strings.HasPrefix(undo, `undo @("a") --after`) {
		t.Errorf("del offers %s", undo)
	}
	a.expect(t, "del --notation --prefix @()", exitUsage, "would not limit the deletion")
	a.mode = modePrompt
	if got := a.candidates(t.Context(), []string{"get"}, `@("ab`); len(got) != 1 || got[0] != `@("ab",1)` {
		t.Errorf("the completions are %q", got)
	}
}

func TestDelSaysWhetherKeysExisted(t *testing.T) {
	a := newTestApp("")
	a.typed("put a 1", "put b 1", `put c ""`)
	a.expect(t, "del a", exitOK, `"existed":true\}\n$`)
	a.expect(t, "del a", exitOK, `"existed":false\}\n$`)
	a.expect(t, "del a c", exitOK, `"a".*false\}\n.*"c".*true\}\n$`)
	a.expect(t, "del a -o raw", exitOK, `^\d+\n$`)
	out, _ := a.typed("begin", "del b", "del b", "commit")
	if !regexp.MustCompile(`(?s)existed +true.*existed +false.*reads +0`).MatchString(out) {
		t.Errorf("in a transaction: %s", out)
	}
}

// TestPromptListsOneScreen follows the notices to the end of each listing.
func TestPromptListsOneScreen(t *testing.T) {
	a := newAppAlone(t, "")
	for i := range 45 {
		a.typed(fmt.Sprintf(`put @("k",%d) v%d`, i+100, i), fmt.Sprint("put h w", i), fmt.Sprint("user add v", i))
	}
	more := regexp.MustCompile(`continue with (.*), or list all`)
	for line, row := range map[string]string{`scan @("k")`: " v", `scan @("k") --reverse`: " v", `list @("k")`: " v", "history h": " w"} {
		pages, rows := 0, 0
		for next := []string{"", ""}; next != nil && pages < 5; pages++ {
			out, talk := a.typed(line + " " + next[1])
			rows, next = rows+strings.Count(out, row), more.FindStringSubmatch(talk)
		}
		if all, _ := a.typed(line + " --limit 0"); pages != 3 || rows != 45 || strings.Count(all, row) != 45 {
			t.Errorf("%s: %d rows on %d pages, and without a limit %s", line, rows, pages, all)
		}
	}
	if out, talk := a.typed("user list"); strings.Count(out, "\n") != 21 || !strings.Contains(talk, "more rows not shown: add -o table") {
		t.Errorf("user list: %s%s", out, talk)
	}
	if out, _ := a.typed("user list -o table"); strings.Count(out, "\nv") != 45 {
		t.Errorf("user list -o table: %s", out)
	}
	if out, talk := a.typed("events"); strings.Count(out, "\n") > 21 || !strings.Contains(talk, "at most 20 events") {
		t.Errorf("events: %s%s", out, talk)
	}
	a.outTTY = true
	if out := a.must(t, "scan"); strings.Count(out, " v") != 45 {
		t.Errorf("scan in a shell: %s", out)
	}
}
