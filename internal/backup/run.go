package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

// WorkersDefault is the default number of key ranges processed concurrently.
const WorkersDefault = 8

// Options configures a backup, check or restore. The zero value is valid.
type Options struct {
	Workers  int           // 0 means WorkersDefault
	Timeout  time.Duration // per request; 0 means kv.RequestTimeoutDefault
	RetryFor time.Duration // how long to retry while the cluster or the S3 server does not respond
	// Progress is called after every page, and Note is called with messages for the user. They are
	// never called concurrently, and either may be nil.
	Progress func(Progress)
	Note     func(string)
	// Revisions applies only to a restore. It is ignored for kv.KeyspaceLeases, because fencing
	// tokens must never repeat.
	Revisions Revisions
	Users     Users // applies only to a restore
	// Prefix, if it has a start, limits the restore of a single keyspace to these user keys. The keyspace
	// may have other keys. With Replace, it may also have keys under Prefix, which are lost.
	Prefix  kv.Span
	Replace bool
	// AcceptLoss makes it a warning, instead of an error, that a single backup or a restore leaves
	// out or alters data.
	AcceptLoss bool
	// Endpoint is the URL of the server for s3:// locations. If it is empty, the environment
	// selects the server.
	Endpoint string
	// Addressing is "path" or "virtual" for the place of a bucket's name in a URL. Empty or "auto"
	// selects it by the server.
	Addressing string
	// SoleWriter asserts that no other backup is writing to the destination. A server without
	// conditional writes needs it after a backup was killed.
	SoleWriter bool
	// EncryptTo holds age public keys. Any one of their private keys can read the backup.
	EncryptTo []string
	// Identities holds the contents of age identity files, which decrypt a backup.
	Identities []string

	fileBytes int64 // overrides fileBytesDefault in tests
	sortBytes int64 // overrides sortBytesDefault in tests
}

// Progress describes how far a phase has advanced.
type Progress struct {
	Phase       string // "saved", "checked", "restored" or "verified"
	Keys, Bytes int64
	Total       int64 // estimated bytes; 0 if unknown
	Elapsed     time.Duration
}

// Summary holds the totals of a backup, check or restore. Each change in a revisioned keyspace
// counts as a key.
type Summary struct {
	Timestamp        kv.Timestamp
	Keyspaces, Files int
	Keys, Bytes      int64
}

// run holds the state that the workers of an operation share.
type run struct {
	Options
	keys     keyring // set by open
	mu       sync.Mutex
	losses   []string // not accepted
	progress Progress
	began    time.Time
}

func newRun(o Options) *run {
	o.Workers = cmp.Or(o.Workers, WorkersDefault)
	o.Timeout = cmp.Or(o.Timeout, kv.RequestTimeoutDefault)
	o.fileBytes = cmp.Or(o.fileBytes, fileBytesDefault)
	o.sortBytes = cmp.Or(o.sortBytes, sortBytesDefault)
	return &run{Options: o}
}

// open parses the keys, and returns the directory at a path or URL.
func (r *run) open(location string) (_ blob.Dir, err error) {
	if r.keys, err = parseKeys(r.EncryptTo, r.Identities); err != nil {
		return blob.Dir{}, err
	}
	return blob.Open(location, blob.Options{
		Endpoint: r.Endpoint, Addressing: r.Addressing, Timeout: r.Timeout, RetryFor: r.RetryFor,
	})
}

// phase starts a new progress phase. No worker may be running.
func (r *run) phase(name string, total int64) {
	r.progress = Progress{Phase: name, Total: total}
	r.began = time.Now()
}

func (r *run) advance(keys, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.Keys += keys
	r.progress.Bytes += bytes
	r.progress.Elapsed = time.Since(r.began)
	if r.Progress != nil {
		r.Progress(r.progress)
	}
}

func (r *run) notef(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Note != nil {
		r.Note(fmt.Sprintf(format, args...))
	}
}

// parallel calls work for each item, using up to workers goroutines. It stops at the first error.
func parallel[T any](ctx context.Context, workers int, items []T, work func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(workers, len(items)) {
		all.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && ctx.Err() == nil; i = next.Add(1) {
				if err := work(ctx, items[i-1]); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}
