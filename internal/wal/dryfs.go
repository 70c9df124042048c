package wal

// DryFS wraps a filesystem and discards all modifications, so that a log can be opened and read
// without being changed.
type DryFS struct{ FS }

// Create returns an empty in-memory file and creates nothing on disk.
func (DryFS) Create(string) (File, error) { return NewMemFS().Create("dropped") }

// Open opens a file for reading. Writes to it succeed but are discarded.
func (d DryFS) Open(path string) (File, error) {
	f, err := d.FS.Open(path)
	return dryFile{f}, err
}

// Rename does nothing.
func (DryFS) Rename(_, _ string) error { return nil }

// Remove does nothing.
func (DryFS) Remove(string) error { return nil }

type dryFile struct{ File }

func (dryFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
