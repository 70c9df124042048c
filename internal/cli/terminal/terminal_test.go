package terminal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/peterh/liner"
)

func TestHistoryPath(t *testing.T) {
	env := map[string]string{"HOME": "/h"}
	lookup := func(k string) (string, bool) { v, ok := env[k]; return v, ok }
	if got := HistoryPath(lookup); got != "/h/.local/state/kvcli/history" {
		t.Error(got)
	}
	env["XDG_STATE_HOME"] = "/s"
	if got := HistoryPath(lookup); got != "/s/kvcli/history" {
		t.Error(got)
	}
	env["KVCLI_HISTORY"] = ""
	if got := HistoryPath(lookup); got != "" {
		t.Error(got)
	}
	path := filepath.Join(t.TempDir(), "deep", "history")
	if err := history(path).add("get k"); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the history is for %v, %v; want its owner only", info.Mode(), err)
	}
}

func TestHistoryIsShortened(t *testing.T) {
	h := history(filepath.Join(t.TempDir(), "history"))
	long := strings.Repeat("x", 10_000)
	if err := errors.Join(h.add(strings.Repeat("old\n", 3*liner.HistoryLimit)), h.add(long)); err != nil {
		t.Fatal(err)
	}
	lines, err := h.load()
	if err != nil || len(lines) != liner.HistoryLimit || lines[len(lines)-1] != long {
		t.Fatalf("%d lines, %v", len(lines), err)
	}
	if text, err := os.ReadFile(string(h)); err != nil || string(text) != strings.Join(lines, "\n")+"\n" {
		t.Errorf("the file has %d bytes, %v", len(text), err)
	}
}

// decoded returns the keystrokes and pastes in input that arrives in the given reads.
func decoded(reads ...string) (all string) {
	var d decoder
	for _, in := range reads {
		d.take([]byte(in))
	}
	for _, k := range d.keys {
		if k.stroke != keyNothing {
			all += k.stroke + toSymbols(k.paste)
		}
	}
	return all
}

func TestKeysInEveryEncoding(t *testing.T) {
	for want, sequences := range map[string]string{
		keyHome: "[H OH [1~ [7~ [1;5H [1;2H [7^ [7$", keyEnd: "[F OF [4~ [8~ [1;5F [4;2~",
		keyLeft: "[D OD [1;2D", keyRight: "[C OC", keyUp: "[A OA [1;5A", keyDown: "[B OB",
		keyWordLeft: "[1;5D [1;3D [1;9D [5D O5D Od", keyWordRight: "[1;5C [1;3C Oc",
		keyDelete: "[3~ [3;2~", keyDeleteWord: "[3;5~ [3^", "": "[2~ [5;5~ [15;2~ OP [[A [I [<0;1;1M [201~",
	} {
		for s := range strings.FieldsSeq(sequences) {
			in := "é" + escape + s + "z"
			for cut := range len(in) {
				if got := decoded(in[:cut], in[cut:]); got != "é"+want+"z" {
					t.Errorf("%q, cut at %d: %q", s, cut, got)
				}
			}
		}
	}
	if got := decoded("\x1b\x1b[D\x1bf\x1b", "d\x1b[1\r"); !strings.HasPrefix(got, keyWordLeft+keyWordRight+"d") || !strings.HasSuffix(got, "\r") {
		t.Errorf("Alt, Escape and an unfinished sequence: %q", got)
	}
}

// FuzzPaste checks that pasted bytes survive, and that none of them acts as a key.
func FuzzPaste(f *testing.F) {
	f.Add("a\t\x03\x00\x7f\x1b[A\xff\xc2\u009b\ufffd␉\U0010fe41"+pasteSymbol, uint(9))
	f.Add("a\r\nb", uint(1))
	f.Fuzz(func(t *testing.T, text string, cut uint) {
		if !utf8.ValidString(decoded(text)) {
			t.Errorf("liner would change the typed text %q", text)
		}
		text, _, _ = strings.Cut(text, pasteEnds)
		in := pasteBegins + text + pasteEnds
		cut %= uint(len(in))
		if !strings.Contains(text, "\n") {
			text = strings.ReplaceAll(text, "\r", "\n")
		}
		if got := decoded(in[:cut], in[cut:]); fromSymbols(got) != text || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("%q became %q", text, got)
		}
		if first, _ := splitPaste("", text); !strings.Contains(text, first) {
			t.Errorf("the first line of %q is %q", text, first)
		}
	})
}

func TestSplitPaste(t *testing.T) {
	for _, c := range [][]string{
		{"", "\nput k it's\r\n\n# it's \"\nget k\n", "put k it's", `# it's "`, "get k"},
		{"put k 1", "\nexit", "", "exit"},
		{"put k '", "\n\"a\nb\n", "\n\"a\nb\n"},
		{"", "put 'a\nb' \"c\n\\\"\nd\"\nget k", "put 'a\nb' \"c\n\\\"\nd\"", "get k"},
	} {
		if first, rest := splitPaste(c[0], c[1]); first != c[2] || !slices.Equal(rest, c[3:]) {
			t.Errorf("%q: %q, then %q", c, first, rest)
		}
	}
}
