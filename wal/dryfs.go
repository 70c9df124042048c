package wal

// DryFS wraps a filesystem and discards all modifications, so that a log can be opened and read
// without being changed.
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
