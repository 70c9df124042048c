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

// history is the path of a file with one command a line; "": none is kept.
type history string

// locked has the file for itself while do runs. It is for its owner only: values may be in it.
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
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX) // where there are no locks, only a line beside a shortening can be lost
	return errors.Join(do(f), f.Close())
}

func (h history) add(line string) error {
	return h.locked(func(f *os.File) error {
		_, err := f.WriteString(line + "\n")
		return err
	})
}

// load reads the newest lines, and shortens a file that has twice as many as the editor keeps.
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

// HistoryPath is where the history is kept: KVCLI_HISTORY (empty: nowhere), or below the
// directory for state; "" if there is no such place.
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
