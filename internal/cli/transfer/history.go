package transfer

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/importer"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// History is an etcd snapshot file that has been read completely and found to be importable.
type History struct {
	Newest  kv.Revision
	Changes int64
	Leases  []kv.LeaseState // each lease with the keys attached to it
	// End, if set, may modify the last page just before it is sent. Newest is then updated from
	// that page.
	End func(ctx context.Context, last *kv.Import) error

	file *snapshot.File
}

// ReadHistory reads and validates the whole file before anything is written. It keeps the keys that
// have a lease in memory. The options are the same as for ImportHistory.
func ReadHistory(ctx context.Context, f *snapshot.File, o Options) (*History, error) {
	r := newRunner(o)
	defer r.reportProgress()()
	r.meter.start()
	h, err := importer.Read(ctx, f, literal.FormatKey, r.meter.success)
	if err != nil {
		return nil, err
	}
	return &History{Newest: h.Newest, Changes: h.Changes, Leases: h.Leases, file: f}, nil
}

// Historian is the part of client.Admin that ImportHistory uses.
type Historian interface {
	History(ctx context.Context) (*kv.RevisedAnswer, error)
	ImportHistory(ctx context.Context, page *kv.Import) error
}

// ImportHistory writes a history into a revisioned keyspace that has never been written to.
func ImportHistory(ctx context.Context, s Historian, h *History, o Options) (Summary, error) {
	r := newRunner(o)
	stop := r.reportProgress()
	r.meter.start()
	err := r.importHistory(ctx, s, h)
	stop()
	return r.meter.finish(err != nil), err
}

func (r *runner) importHistory(ctx context.Context, s Historian, h *History) error {
	id := rand.Uint64()
	if err := importer.Send(h.file, h.Leases, id,
		func(p *kv.Import, bytes int) error { return r.send(ctx, s, p, bytes) }); err != nil {
		return err
	}
	last := &kv.Import{ID: id, Newest: h.Newest, Compacted: h.file.Compacted}
	if h.End != nil {
		if err := h.End(ctx, last); err != nil {
			return err
		}
		h.Newest = last.Newest
	}
	return r.end(ctx, s, last)
}

// send sends a page, retrying until it is known to be written. Writing a page twice is harmless.
func (r *runner) send(ctx context.Context, s Historian, p *kv.Import, bytes int) error {
	for retry := (retries{until: time.Now().Add(r.options.RetryFor)}); ; {
		err := r.attempt(ctx, func(ctx context.Context) error { return s.ImportHistory(ctx, p) })
		if err == nil {
			break
		}
		if !retryable(err) && kv.KindOf(err) != kv.Ambiguous || !r.wait(ctx, &retry) {
			return err
		}
	}
	r.meter.successes(int64(len(p.Changes)), int64(bytes))
	return nil
}

// end sends the last page. That page makes the keyspace available, so it must not be written twice.
// Before a retry, end checks the keyspace's state to see whether the page arrived.
func (r *runner) end(ctx context.Context, s Historian, last *kv.Import) error {
	for retry := (retries{until: time.Now().Add(r.options.RetryFor)}); ; {
		err := r.attempt(ctx, func(ctx context.Context) error {
			if retry.pause > 0 {
				if at, err := s.History(ctx); err != nil || !at.State.Importing && at.Revision >= last.Newest {
					return err
				}
			}
			return s.ImportHistory(ctx, last)
		})
		if err == nil || !retryable(err) && kv.KindOf(err) != kv.Ambiguous || !r.wait(ctx, &retry) {
			return err
		}
	}
}
