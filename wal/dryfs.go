package wal

// DryFS reads another filesystem and drops all changes. A log that is opened on it can be read, and stays as it is.
type DryFS struct{ FS }

// Create implements FS.
func (DryFS) Create(string) (File, error) { return NewMemFS().Create("dropped") }

// Open implements FS.
func (d DryFS) Open(path string) (File, error) {
	f, err := d.FS.Open(path)
	return dryFile{f}, err
}

// Rename implements FS.
func (DryFS) Rename(_, _ string) error { return nil }

// Remove implements FS.
func (DryFS) Remove(string) error { return nil }

type dryFile struct{ File }

func (dryFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
