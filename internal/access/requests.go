package access

import (
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

// Request authorizes access to everything that q refers to. revisioned is the keyspace of the
// request's partition. It is needed only for kv.RevisionedRequest requests, some of which contain
// no key.
func (r *Rights) Request(q *kv.Request, revisioned kv.KeyspaceID) *kv.Error {
	switch {
	case q.UsesWriteID() && !r.node:
		return r.refuse("act as a node", "only nodes may use write IDs or query receipts")
	case r.locks != nil:
		return r.unlockedRequest(q, revisioned)
	case r.all:
		return nil
	case q.Read != nil:
		return cmp.Or(r.read(q.Read), r.portions(q.Read.Across))
	case q.Scan != nil:
		return cmp.Or(r.Span(kv.VerbRead, q.Scan.Span), r.portions(q.Scan.Across))
	case q.Commit != nil:
		return r.commit(q.Commit)
	case q.Outcome != nil:
		return r.anchor(q.Outcome.Anchor)
	case q.Revisioned != nil:
		return r.revisioned(q.Revisioned, revisioned)
	}
	return r.refuse("act as a node", "only nodes may send this request")
}

func (r *Rights) read(q *kv.Read) *kv.Error {
	v := kv.VerbRead
	// Claiming keys delays other writers, so it needs write access. A protection is claimed instead of the keys.
	if !q.Claim.IsZero() && (q.Protect == nil || len(q.Protect.Writes) == 0) {
		v = kv.VerbWrite
	}
	for _, k := range q.Keys {
		if err := r.Key(v, k); err != nil {
			return err
		}
	}
	if q.Protect != nil {
		return r.part(kv.VerbWrite, q.Protect.Reads, q.Protect.Spans, q.Protect.Writes)
	}
	return r.Known()
}

// portions authorizes the parts of a read or scan that lie in other partitions.
func (r *Rights) portions(all []kv.Portion) (err *kv.Error) {
	for i := 0; i < len(all) && err == nil; i++ {
		if p := &all[i]; len(p.Keys) > 0 {
			err = r.read(&kv.Read{Keys: p.Keys})
		} else {
			err = r.Span(kv.VerbRead, p.Span)
		}
	}
	return err
}

func (r *Rights) commit(q *kv.Commit) *kv.Error {
	err := r.part(kv.VerbRead, q.Reads, q.Spans, q.Writes)
	for i := 0; err == nil && i < len(q.Parts); i++ {
		p := &q.Parts[i]
		err = r.part(kv.VerbRead, p.Reads, p.Spans, p.Writes)
	}
	return err
}

// part authorizes a transaction's reads and writes in one partition. Reads need the verb v, because a
// conflict reveals that a key has changed.
func (r *Rights) part(v kv.Verb, reads []kv.ReadMark, spans []kv.Span, writes []kv.Write) *kv.Error {
	for i := range writes {
		if err := r.write(&writes[i]); err != nil {
			return err
		}
	}
	for i := range reads {
		if err := r.Key(v, reads[i].Key); err != nil {
			return err
		}
	}
	for _, s := range spans {
		if err := r.Span(v, s); err != nil {
			return err
		}
	}
	return r.Known()
}

func (r *Rights) write(w *kv.Write) *kv.Error {
	if r.inExpiryIndex(w.Key) {
		return r.entry(w)
	}
	if w.Life.Mode == kv.LifeAdopt { // it would change a version without a new one, which watches would miss
		return r.Admin("adding a lifetime to an existing version")
	}
	if w.Key.IsPlaceholder() {
		return r.Span(kv.VerbWrite, w.Key.AppendSpan(0))
	}
	return r.Key(kv.VerbWrite, w.Key)
}

// anchor authorizes a query for the outcome that is decided at key k. The query can abort the
// commit, so it counts as a write.
func (r *Rights) anchor(k kv.Key) *kv.Error {
	if r.writer && r.inExpiryIndex(k) {
		return nil
	}
	return r.Key(kv.VerbWrite, k)
}
