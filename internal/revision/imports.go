package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
)

// imports loads the history of another store into an empty keyspace, one page at a time. A stored
// row marks the import as in progress, so that a later leader also rejects other requests.
type imports struct {
	leader     *leader
	inProgress bool
	id         uint64
	ends       bool // the last page has been proposed, and no page may follow
}

// validate returns an error if an import is in progress, unless q is a further page or a state
// query.
func (s *imports) validate(q *kv.RevisionedRequest) *kv.Error {
	if !s.inProgress || q.Import != nil && !s.ends || q.State != nil {
		return nil
	}
	e := kv.Errorf(kv.Unavailable,
		"the keyspace is being imported; wait until the import finishes, or if it has failed, drop the keyspace and import it again")
	e.Partition = s.leader.partition.id
	return e
}

func (s *imports) admit(id RequestID, q *kv.Import) {
	l := s.leader
	if !s.inProgress && (l.history.proposed != firstRevision || l.leases.len() > 0 || l.history.compacting != 0) {
		l.replyUnderLease(id, nil, kv.Errorf(kv.Exists,
			"the keyspace is at revision %d; a history can be imported only into a keyspace that was never written to", l.history.proposed))
		return
	}
	if err := s.checkSameImport(q); err != nil {
		l.replyUnderLease(id, nil, err)
		return
	}
	if l.sequencer.queue.Len() > 0 { // queued transactions arrived first and may write
		e := kv.Errorf(kv.Unavailable,
			"the keyspace has transactions in progress; a history can be imported only into a keyspace that was never written to")
		e.Partition = l.partition.id
		l.partition.sink.Reply(id, nil, e)
		return
	}
	x := &importEntry{in: s, newest: q.Newest, versions: make([]command.Version, len(q.Changes))}
	for i := range q.Changes {
		c := &q.Changes[i]
		x.versions[i] = version(nil, &change{KeyValue: c.KeyValue, deleted: c.Deleted})
		x.versions[i].Revision = c.ModRevision
	}
	x.rows = s.rows(q)
	if q.Newest != 0 {
		x.gc = thresholdOf(q.Compacted)
	}
	s.inProgress = true
	s.id = q.ID
	s.ends = q.Newest != 0
	l.requests.Add(&x.ticket, id, x)
	l.proposals.Add(x)
}

// checkSameImport rejects a page that neither continues the import in progress nor starts a new
// import.
func (s *imports) checkSameImport(q *kv.Import) *kv.Error {
	switch {
	case s.inProgress && s.id != q.ID:
		return kv.Errorf(kv.Exists,
			"another import into the keyspace is in progress; wait until it finishes, or drop the keyspace and import it again")
	case !s.inProgress && !q.First:
		return kv.Errorf(kv.Exists, "the keyspace was recreated after the import began; start the import again")
	}
	return nil
}

// rows returns the rows that a page writes: its leases, and the marker of an import in progress.
// The last page deletes the marker, and stores the compacted revision and the gaps.
func (s *imports) rows(q *kv.Import) (rows []command.Row) {
	keyspace := s.leader.desc.Keyspace
	for i := range q.Leases {
		x := &q.Leases[i]
		rows = append(rows, command.Row{
			Key:   leaseRow(keyspace, x.ID),
			Value: append(binary.AppendUvarint(nil, uint64(x.TTL.Milliseconds())), leaseImported),
		})
		for _, k := range x.Keys {
			rows = append(rows, command.Row{Key: leaseKeyRow(x.ID, k), Value: []byte{}})
		}
	}
	if q.Newest == 0 {
		return append(rows, command.Row{
			Key:   rowKey(keyspace, rowImport),
			Value: binary.BigEndian.AppendUint64(nil, q.ID),
		})
	}
	if q.Compacted != 0 {
		rows = append(rows, command.Row{
			Key:   rowKey(keyspace, rowCompacted),
			Value: binary.BigEndian.AppendUint64(nil, uint64(q.Compacted)),
		})
	}
	if len(q.Gaps) > 0 {
		rows = append(rows, gapsRow(keyspace, q.Gaps))
	}
	return append(rows, command.Row{Key: rowKey(keyspace, rowImport)})
}

// importEntry is the proposal for one page of an import.
type importEntry struct {
	in       *imports
	ticket   lead.Ticket
	newest   kv.Revision
	gc       kv.Timestamp
	versions []command.Version
	rows     []command.Row
}

// EncodedLen returns the size in bytes of the page's import command.
func (x *importEntry) EncodedLen() int { return command.ImportLen(x.versions, x.rows) }

// Append encodes the page as an import command.
func (x *importEntry) Append(dst []byte) []byte {
	return command.AppendImport(dst, x.newest, x.gc, x.versions, x.rows)
}

// Taken frees the page's data once it has been copied into a log entry.
func (x *importEntry) Taken() {
	x.versions = nil
	x.rows = nil
}

// Committed asks for the entry to be applied immediately, because the response waits for that.
func (x *importEntry) Committed() (waits bool) { return true }

// Applied responds to the importer. After the last page, the leader reloads its state from the
// engine.
func (x *importEntry) Applied() {
	l := x.in.leader
	if l.requests.Has(&x.ticket) {
		l.requests.Answer(&x.ticket, l.response(&kv.RevisedAnswer{Revision: max(x.newest, firstRevision)}), nil)
	}
	// The pages have bypassed the history and the leases in memory, which still describe an empty
	// keyspace. Requests are parked until both are loaded.
	if x.newest != 0 {
		l.restoring = true
		l.restore()
	}
}

// Canceled does nothing, because the page is already proposed.
func (x *importEntry) Canceled(*lead.Ticket) {}

// Expired fails a timed-out request as ambiguous, because its page may still be committed.
func (x *importEntry) Expired(t *lead.Ticket) {
	x.in.leader.partition.sink.Reply(t.ID, nil, x.in.leader.unknown())
}

// Deposed returns an Ambiguous error when leadership ends, because the page may still be committed.
func (x *importEntry) Deposed(*lead.Ticket, kv.NodeID, kv.Term) *kv.Error {
	return x.in.leader.unknown()
}
