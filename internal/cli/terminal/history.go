package terminal

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/peterh/liner"
	"golang.org/x/sys/unix"
)

// history is the path of a file with one command per line. An empty path disables saving.
type history string

// locked calls do with the file exclusively locked. Only its owner can read the file, because
// commands may contain values.
func (h history) locked(do func(*os.File) error) error {
	if h == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(string(h)), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(string(h), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX) // without a lock, only a line added during truncation can be lost
	return errors.Join(do(f), f.Close())
}

func (h history) add(line string) error {
	return h.locked(func(f *os.File) error {
		_, err := f.WriteString(line + "\n")
		return err
	})
}

// load returns the newest lines. It truncates the file once it has twice as many lines as the
// editor keeps.
func (h history) load() (lines []string, err error) {
	err = h.locked(func(f *os.File) error {
		text, err := io.ReadAll(f)
		all := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
		lines = all[max(0, len(all)-liner.HistoryLimit):]
		if err != nil || len(all) < 2*liner.HistoryLimit {
			return err
		}
		if err = f.Truncate(0); err == nil {
			_, err = f.WriteString(strings.Join(lines, "\n") + "\n")
		}
		return err
	})
	return lines, err
}

// HistoryPath returns the path of the history file, which is $KVCLI_HISTORY if set and otherwise in
// the user's state directory. It returns "" if that variable is empty or there is no state
// directory.
func HistoryPath(lookup func(string) (string, bool)) string {
	if path, ok := lookup("KVCLI_HISTORY"); ok {
		return path
	}
	if dir, ok := lookup("XDG_STATE_HOME"); ok && dir != "" {
		return filepath.Join(dir, "kvcli", "history")
	}
	if home, ok := lookup("HOME"); ok && home != "" {
		return filepath.Join(home, ".local", "state", "kvcli", "history")
	}
	return ""
}
