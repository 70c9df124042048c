package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// editWith makes a shell script the editor. It gets the file as $1.
func (ta *testApp) editWith(t *testing.T, script string) {
	path := filepath.Join(t.TempDir(), "editor")
	write(t, path, script)
	ta.lookupEnv = func(name string) (string, bool) {
		if name == "EDITOR" {
			return "sh " + path, true
		}
		return "", false
	}
}

func TestEdit(t *testing.T) {
	temp := t.TempDir()
	a := newTestApp("")
	a.expect(t, "edit k", exitNotFound, "not found")
	t.Setenv("TMPDIR", temp)
	for _, c := range []struct {
		old, editor, want, says string
		code                    int
	}{
		{"a", `echo "it's b" >$1`, "it's b", `"version"`, exitOK},
		{"a\n", `echo "# b" >>$1`, "a\n# b\n", `"version"`, exitOK},
		{"a", `echo b >$1.new; mv $1.new $1`, "b", `"version"`, exitOK},
		{"a", `echo >>$1`, "a", "^the value is unchanged", exitOK},
		{"a\r\n", `true`, "a\r\n", "^the value is unchanged", exitOK},
		{"a\r\nb", `printf '\r\n' >>$1`, "a\r\nb", "^the value is unchanged", exitOK},
		{"a\r", `echo >>$1`, "a\r", "^the value is unchanged", exitOK},
		{"{}", `case $1 in *.json) echo { >$1; esac`, "{", "warning: .* JSON", exitOK},
		{"a", `exit 3`, "a", "^kvcli: the editor .* code 3", exitError},
		{"a", `rm $1`, "a", "^kvcli: .*no such file", exitError},
		{"a\xff", `echo b >$1`, "a\xff", "not text", exitUsage},
	} {
		a.must(t, "put", "k", c.old, "--ttl", "1h")
		a.editWith(t, c.editor)
		a.expect(t, "edit k", c.code, c.says)
		if got := a.must(t, "get", "k", "--out", "-"); got != c.want {
			t.Errorf("%s changed %q to %q, want %q", c.editor, c.old, got, c.want)
		}
		a.expect(t, "ttl k -o raw", exitOK, `^\d{4}-`)
		if left, _ := os.ReadDir(temp); len(left) > 0 {
			t.Fatalf("%s left %v behind", c.editor, left)
		}
	}
	a.must(t, "put", "k", "a")
	a.editWith(t, `echo b >>$1`)
	if got, _ := a.runScript("begin\nedit k\ncommit"); !strings.Contains(got, "cannot run in a transaction") {
		t.Errorf("in a transaction: %s", got)
	}
}

func TestEditKeepsTheTextThatItCannotStore(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "k", "old")
	t.Setenv("TMPDIR", t.TempDir())
	fails := func(editor string, want int, value string) {
		t.Helper()
		a.editWith(t, editor)
		_, talk, code := a.run("edit", "k")
		_, path, _ := strings.Cut(talk, "kept in ")
		path, _, _ = strings.Cut(path, "\n")
		if kept, err := os.ReadFile(path); code != want || !strings.HasPrefix(string(kept), "mine") {
			t.Errorf("%s: exit code %d, %v: %s", editor, code, err, talk)
		}
		a.expect(t, "get k -o raw", exitOK, "^"+value+"\n$")
	}
	fails(`echo mine >$1; exit 1`, exitError, "old")
	fails(`yes mine | head -c 9000000 >$1`, exitError, "old")
	a.beforeCommit(t, 1, a.overwrite(t, "k", "theirs"))
	fails(`echo mine >$1`, exitConflict, "theirs")
}
