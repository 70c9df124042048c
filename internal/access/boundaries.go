package access

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// A partition boundary is a stored key or its prefix, so a user sees only those that it may read (rule
// U16). Each other boundary is moved to an end of the gap between the user's grants in which it lies. That
// keeps the order of all boundaries, and the partition of every key that the user may read. A partition
// that lies within one gap becomes empty, and is left out.

// boundary returns the key that the caller sees in place of a boundary.
func (r *Rights) boundary(b kv.Key) kv.Key {
	id := b.Keyspace()
	k, prefixBytes := r.keyspace(id), kv.KeyspacePrefixBytes
	if k.Scheme == kv.SchemeHash {
		prefixBytes += kv.BucketBytes
	}
	// Every writer adds entries to the expiry index, whose keys do not contain those of users.
	if len(b) <= prefixBytes || r.inExpiryIndex(b) || r.mayKey(kv.VerbRead, b) {
		return b
	}
	head, user, readable := b[:prefixBytes:prefixBytes], b[prefixBytes:], r.in(id).spans(kv.VerbRead)
	next := sort.Search(len(readable), func(i int) bool { return bytes.Compare(readable[i].Start, user) > 0 })
	switch next {
	case len(readable):
		return kv.PrefixEnd(head)
	case 0:
		return head
	}
	return append(head, readable[next-1].End...)
}

// descriptor returns a descriptor as the caller sees it, or nil if the caller does not see the partition.
func (r *Rights) descriptor(d *kv.Descriptor) *kv.Descriptor {
	shown := *d
	shown.Span = kv.Span{Start: r.boundary(d.Span.Start), End: r.boundary(d.Span.End)}
	if shown.Span.IsEmpty() && !d.Span.IsEmpty() {
		return nil
	}
	return &shown
}

// Map returns a topology with the boundaries that the caller sees. A neighbor takes over the size of each
// partition that is left out. t is not modified.
func (r *Rights) Map(t *kv.Topology) *kv.Topology {
	if r.all {
		return t
	}
	shown := *t
	shown.Partitions = nil
	var omitted kv.PartitionInfo // the sum of the partitions before the first visible one of a keyspace
	for _, p := range t.Partitions {
		last, keyspace := len(shown.Partitions)-1, p.Descriptor.Keyspace
		p.Descriptor = r.descriptor(p.Descriptor)
		switch {
		case p.Descriptor != nil:
			addSize(&p, omitted)
			shown.Partitions = append(shown.Partitions, p)
			omitted = kv.PartitionInfo{}
		case last >= 0 && shown.Partitions[last].Descriptor.Keyspace == keyspace:
			addSize(&shown.Partitions[last], p)
		default:
			addSize(&omitted, p)
		}
	}
	return &shown
}

func addSize(to *kv.PartitionInfo, p kv.PartitionInfo) {
	to.Keys += p.Keys
	to.Bytes += p.Bytes
	to.Garbage += p.Garbage
}

// Redirection returns a kv.WrongPartition error with the boundaries that the caller sees. It must not be
// passed to a router that serves other callers too. err is not modified.
func (r *Rights) Redirection(err *kv.Error) *kv.Error {
	if r.all {
		return err
	}
	shown := *err
	shown.Descriptors = slices.Clone(err.Descriptors)
	for i, d := range shown.Descriptors {
		shown.Descriptors[i] = r.descriptor(d)
	}
	shown.Descriptors = slices.DeleteFunc(shown.Descriptors, func(d *kv.Descriptor) bool { return d == nil })
	shown.Key = r.boundary(err.Key)
	if !bytes.Equal(shown.Key, err.Key) { // it may be the partition's end
		return shown.WithMessage("the request extends beyond its partition").
			WithRemedy("; look up the partition again")
	}
	return &shown
}
