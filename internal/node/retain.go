package node

import (
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

func appendRetain(b []byte, r *core.Retain) []byte {
	b = words(b, uint64(r.Loop), uint64(r.Ceiling), uint64(r.Revision), uint64(len(r.Retentions)))
	for _, k := range r.Retentions {
		b = kv.AppendRetention(words(b, uint64(k.Keyspace)), k.Retention)
	}
	return b
}

func decodeRetain(d *kv.Decoder) *core.Retain {
	r := &core.Retain{Loop: loopNumber(d), Ceiling: kv.Timestamp(word(d)), Revision: kv.Revision(word(d))}
	for range d.Count(core.KeyspacesMax, 2) {
		r.Retentions = append(r.Retentions, core.KeyspaceRetention{Keyspace: keyspaceID(d), Retention: d.Retention()})
	}
	return r
}

func keyspaceID(d *kv.Decoder) kv.KeyspaceID { return kv.KeyspaceID(d.Uvarint(1<<32 - 1)) }

// hasUpkeep reports whether r has the fields of its long form. CoreVoters serves as the
// marker, because the core always has a voter.
func hasUpkeep(r *core.Retain) bool { return len(r.CoreVoters) > 0 }

func appendUpkeep(b []byte, r *core.Retain) []byte {
	b = words(b, uint64(len(r.CoreVoters)))
	for _, n := range r.CoreVoters {
		b = words(b, uint64(n))
	}
	b = words(append(words(b, uint64(r.Expiry)), flag(r.Quotas)), uint64(len(r.Compactions)))
	for _, c := range r.Compactions {
		b = kv.AppendAutoCompaction(words(b, uint64(c.Keyspace)), c.Keep)
	}
	return b
}

func decodeUpkeep(d *kv.Decoder, r *core.Retain) *core.Retain {
	for range d.Count(reportEntriesMax, 1) {
		r.CoreVoters = append(r.CoreVoters, kv.NodeID(word(d)))
	}
	if !hasUpkeep(r) {
		d.Fail("the core has no voter")
	}
	r.Expiry = keyspaceID(d)
	r.Quotas = decodeFlag(d)
	for range d.Count(core.KeyspacesMax, 3) {
		r.Compactions = append(r.Compactions, kv.KeyspaceCompaction{Keyspace: keyspaceID(d), Keep: d.AutoCompaction()})
	}
	return r
}

// appendRetainMessage encodes r as the oldest kind of message that has its fields.
func appendRetainMessage(b []byte, r *core.Retain) []byte {
	switch {
	case !hasUpkeep(r):
		return appendRetain(append(b, wireRetain), r)
	case len(r.Suspended) == 0:
		return appendUpkeep(appendRetain(append(b, wireUpkeep), r), r)
	}
	return appendRefs(appendUpkeep(appendRetain(append(b, wireSuspended), r), r), r.Suspended)
}

func decodeRetainMessage(d *kv.Decoder, kind byte) *core.Retain {
	r := decodeRetain(d)
	if kind != wireRetain {
		decodeUpkeep(d, r)
	}
	if kind == wireSuspended {
		r.Suspended = decodeRefs(d)
		if len(r.Suspended) == 0 {
			d.Fail("the list of suspended replicas is empty")
		}
	}
	return r
}
