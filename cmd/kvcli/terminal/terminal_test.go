package terminal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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

// TestPaste: wherever the input is cut, no pasted line end or key reaches the editor, and all typed ones do.
func TestPaste(t *testing.T) {
	const in = "a\x1b[A" + pasteBegins + "put\tk \"x\ty\"\r\ndel k\x03\r\rget k\n" + pasteEnds + "\x1b[2~\r"
	for cut := range len(in) {
		var f pasteFilter
		keys := append(f.take([]byte(in[:cut])), f.take([]byte(in[cut:]))...)
		if string(keys) != "a\x1b[A"+`put k "x\ty"`+"\x1b[2~\r" || !slices.Equal(f.waiting, []string{`del k\x03`, "get k"}) {
			t.Errorf("cut at %d: %q, then %q", cut, keys, f.waiting)
		}
	}
}
