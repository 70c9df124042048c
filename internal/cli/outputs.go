package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// This file makes a command fail before its work, and not after it, if it cannot write its result.
// The checks leave nothing behind and truncate nothing, because the work may still fail. Package
// backup checks its own destinations, by writing the plan first.

// outputFlags lists the flags that name an output.
var outputFlags = []struct {
	commands, flag string
	check          func(path string) error
}{
	{"get", "out", checkOutputFile},
	{"export", "to-dir", checkOutputDirectory},
	{"bench run, bench sweep", "json", checkOutputFile},
	{"bench run", "html", checkOutputFile},
}

func (l commandLine) checkOutputs() error {
	owners := map[string]string{} // by resolved path
	if l.has("workload-file") {
		owners[resolved(l.c.text(l.cmd.Flag("workload-file").Value.String()))] = "workload-file"
	}
	for _, x := range outputFlags {
		if !l.is(x.commands) || !l.has(x.flag) {
			continue
		}
		word := l.cmd.Flag(x.flag).Value.String()
		if word == "-" && l.is("get") {
			continue
		} else if word == "-" {
			return usage("--%s cannot write to standard output: write ./- if that is the name", x.flag)
		}
		path := l.c.text(word)
		if other := owners[resolved(path)]; other != "" {
			return usage("--%s would overwrite the file of --%s: choose another", x.flag, other)
		}
		owners[resolved(path)] = x.flag
		err := x.check(path)
		if err != nil {
			return fmt.Errorf("--%s cannot be written, so nothing was done: %w", x.flag, err)
		}
	}
	return l.checkStandardOutput()
}

// checkStandardOutput writes no bytes, which fails if the output is read-only or a full device.
func (l commandLine) checkStandardOutput() error {
	f, ok := l.c.app.out.(*os.File)
	if !ok || !isBulk(l.cmd) {
		return nil
	}
	_, err := f.Write(nil)
	if err != nil {
		return fmt.Errorf("standard output cannot be written, so nothing was done: %w", err)
	}
	return nil
}

// resolved returns an absolute path without the symbolic links that it can follow.
func resolved(path string) string {
	target, err := filepath.EvalSymlinks(path)
	if err == nil {
		path = target
	}
	path, _ = filepath.Abs(path) // without a working directory, the check itself fails
	return path
}

func checkOutputFile(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil // the reader of a pipe would take the check for the end of the output
	}
	isNew := errors.Is(err, fs.ErrNotExist)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = f.Close()
	if isNew {
		err = errors.Join(err, os.Remove(resolved(path)))
	}
	return err
}

// checkOutputDirectory creates a file in the directory, or else in its nearest parent that exists.
func checkOutputDirectory(path string) error {
	_, err := os.Lstat(path)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		return checkOutputDirectory(parent)
	}
	f, err := os.CreateTemp(path, ".kvcli-")
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%s: %w", path, failure.Err) // the temporary name would only confuse
	} else if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}
