package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
)

// Local returns a task that serves a range or digest request from a replica's applied state,
// whether or not the replica is the leader. The caller must set the task's request ID and
// partition.
func Local(q *kv.RevisionedRequest, d *kv.Descriptor) (*view.Task, *kv.Error) {
	if q.Range == nil && q.Digest == nil {
		return nil, kv.Errorf(kv.Invalid,
			"only ranges and digests can be read from any replica; send this request to the leader")
	}
	if err := check(q, d.Span); err != nil {
		return nil, err
	}
	return &view.Task{Serve: true, Look: &localLook{q: q, descriptor: d}}, nil
}

// localLook reads at the replica's newest applied revision, or at an older one that the request
// names.
type localLook struct {
	q          *kv.RevisionedRequest
	descriptor *kv.Descriptor
}

// Length returns the scheduling class of the range read, or Scan for a digest.
func (x *localLook) Length() view.Length {
	if x.q.Range != nil {
		return (&rangeLook{q: x.q.Range}).Length()
	}
	return view.Scan
}

// ExecuteCached returns false, because the applied revision must be read from the engine.
func (x *localLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute checks that the requested revision is readable, and then reads the range or computes the
// digest.
func (x *localLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	newest, err := appliedRevision(r, x.descriptor.Keyspace)
	if err == nil {
		err = checkImported(r, x.descriptor.Keyspace)
	}
	if err != nil {
		return view.Failed(err)
	}
	at := newest
	if x.q.Range != nil && x.q.Range.Revision != 0 {
		at = x.q.Range.Revision
	}
	if x.q.Digest != nil && x.q.Digest.Revision != 0 {
		at = x.q.Digest.Revision
	}
	shown := readable{newest: newest}
	if at != newest { // check the compaction row, because the GC threshold can lag behind it
		if shown, err = appliedReadable(r, x.descriptor.Keyspace, newest); err != nil {
			return view.Failed(err)
		}
	}
	if err := shown.check(at); err != nil {
		return view.Failed(err)
	}
	if x.q.Range != nil {
		return (&rangeLook{q: x.q.Range, at: at, newest: newest}).Execute(t, r)
	}
	return (&digestLook{span: x.descriptor.Span, at: at, newest: newest, stable: x.q.Digest.Stable}).Execute(t, r)
}

// checkImported returns an error if the replica has applied only a part of an import.
func checkImported(r *mvcc.Reader, k kv.KeyspaceID) error {
	_, importing, err := r.Row(rowKey(k, rowImport))
	if err == nil && importing {
		return kv.Errorf(kv.Unavailable, "keyspace %d is being imported", k).
			WithRemedy("; try again after the import has finished")
	}
	return err
}

func appliedRevision(r *mvcc.Reader, k kv.KeyspaceID) (kv.Revision, error) {
	v, ok, err := r.Row(command.RevisionRow(k))
	switch {
	case err != nil:
		return 0, err
	case !ok:
		return firstRevision, nil
	case len(v) != 8:
		return 0, kv.Errorf(kv.Corruption,
			"the stored newest revision of keyspace %d is %d bytes long instead of 8; replace this replica", k, len(v))
	}
	return kv.Revision(binary.BigEndian.Uint64(v)), nil
}
