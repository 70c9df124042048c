// Package blob stores named objects in a local directory or in an S3 bucket.
//
// Both kinds of store give the same guarantees: an object appears whole or not at all, it is durable
// when its write returns, and reads and listings see every write that has returned. A write to a
// store that is full fails with kv.DiskFull.
package blob

import (
	"context"
	"io"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Options configures the access to S3. A local directory needs none.
type Options struct {
	Endpoint string        // URL of the server; empty means that of the AWS settings, or else Amazon's
	Timeout  time.Duration // how long a connection may transfer nothing
	RetryFor time.Duration // how long transient errors are retried
	// Addressing puts the bucket's name in the "path" or in the host name ("virtual"). Empty or
	// "auto" selects by the endpoint.
	Addressing string

	transport http.RoundTripper // replaces the network in tests
}

// Entry is an object or a subdirectory.
type Entry struct {
	Name  string
	Bytes int64
}

// backend takes names that are relative to its root and separated by slashes.
type backend interface {
	write(ctx context.Context, name string, data []byte, replace bool) error
	open(ctx context.Context, name string) (io.ReadCloser, error)
	exists(ctx context.Context, name string) (bool, error)
	list(ctx context.Context, dir string) ([]Entry, error)
	remove(ctx context.Context, name string) error
	path(name string) string
}

// Dir is a directory, or a prefix in a bucket. It is safe for concurrent use.
type Dir struct {
	backend backend
	prefix  string
}

const s3Scheme = "s3://"

// IsURL reports whether a location is a URL rather than a local path.
func IsURL(location string) bool { return strings.Contains(location, "://") }

// Open returns the directory at a local path or at s3://bucket/prefix. It need not exist.
func Open(location string, o Options) (Dir, error) {
	rest, ok := strings.CutPrefix(location, s3Scheme)
	switch {
	case ok:
		name, prefix, _ := strings.Cut(rest, "/")
		b, err := openBucket(name, o)
		return Dir{b, path.Clean("/" + prefix)[1:]}, err
	case IsURL(location):
		return Dir{}, kv.Errorf(kv.Invalid, "%s is not supported: specify a directory or s3://bucket/prefix", location)
	}
	return Dir{backend: local(location)}, nil
}

// Join appends a relative path, which may contain "..", to a location.
func Join(location, relative string) string {
	if rest, ok := strings.CutPrefix(location, s3Scheme); ok {
		return s3Scheme + path.Join(rest, relative)
	}
	return filepath.Join(location, relative)
}

func (d Dir) name(name string) string { return path.Join(d.prefix, name) }

// Sub returns a subdirectory.
func (d Dir) Sub(name string) Dir { return Dir{d.backend, d.name(name)} }

// Path returns the path or URL of an object, for messages.
func (d Dir) Path(name string) string { return d.backend.path(d.name(name)) }

// String returns the path or URL of the directory.
func (d Dir) String() string { return d.Path("") }

// Create writes an object unless it exists, in which case it returns fs.ErrExist. Of concurrent
// calls with different data, exactly one succeeds.
func (d Dir) Create(ctx context.Context, name string, data []byte) error {
	return d.backend.write(ctx, d.name(name), data, false)
}

// Replace writes an object whether or not it exists.
func (d Dir) Replace(ctx context.Context, name string, data []byte) error {
	return d.backend.write(ctx, d.name(name), data, true)
}

// Open streams an object. It returns fs.ErrNotExist if there is none.
func (d Dir) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return d.backend.open(ctx, d.name(name))
}

// Read returns a whole object, or fs.ErrNotExist.
func (d Dir) Read(ctx context.Context, name string) ([]byte, error) {
	in, err := d.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }() // the object was only read
	return io.ReadAll(in)
}

// Exists reports whether an object exists.
func (d Dir) Exists(ctx context.Context, name string) (bool, error) {
	return d.backend.exists(ctx, d.name(name))
}

// List returns the objects and subdirectories, sorted by name. The name of a subdirectory ends with
// a slash. A directory that does not exist is empty.
func (d Dir) List(ctx context.Context) ([]Entry, error) {
	all, err := d.backend.list(ctx, d.prefix)
	slices.SortFunc(all, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(all), err
}

// Remove deletes an object if it exists. If name ends with a slash, it deletes a subdirectory with
// its contents.
func (d Dir) Remove(ctx context.Context, name string) error {
	if !strings.HasSuffix(name, "/") {
		return d.backend.remove(ctx, d.name(name))
	}
	sub := d.Sub(name)
	entries, err := sub.List(ctx)
	for i := 0; i < len(entries) && err == nil; i++ {
		err = sub.Remove(ctx, entries[i].Name)
	}
	if err == nil {
		// Some S3 servers keep directories, as file systems do. An empty one does no harm.
		_ = d.backend.remove(ctx, sub.prefix+"/")
	}
	return err
}
