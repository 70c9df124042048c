package kv

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/codec"
)

// Every encoding in this file starts with a format byte. Numbers are unsigned varints in their
// shortest form, byte strings are length-prefixed, and nothing follows the last field. Each value
// therefore has exactly one encoding, so replicas that hold the same value hold the same bytes.
const (
	descriptorFormat = 1
	keyspaceFormat   = 1
	nodeInfoFormat   = 1
)

// ReplicasMax is the maximum number of replicas in a descriptor. It leaves headroom for joint
// configuration changes of the largest groups.
const ReplicasMax = 64

// AddressBytesMax and LocalityBytesMax limit the lengths of NodeInfo.Address and NodeInfo.Locality.
const (
	AddressBytesMax  = 512
	LocalityBytesMax = 1024
)

// Bits of the flags byte of a NodeInfo.
const (
	nodeFlagCore     = 1 << 0
	nodeFlagReplaced = 1 << 1
)

// AppendBytes appends s to b, prefixed with its length as a varint.
func AppendBytes(b, s []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// AppendString is like AppendBytes, but for a string.
func AppendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// AppendInSteps appends s to b in steps of 256 KiB, and is meant for tens of MiB. A goroutine
// cannot be preempted during a memory copy, so one long copy would delay the garbage collector's
// stop-the-world phase and stall the whole process, on a busy machine for more than a second.
func AppendInSteps(b, s []byte) []byte {
	const step = 256 << 10
	if len(s) > step && cap(b)-len(b) < len(s) {
		b = AppendInSteps(make([]byte, 0, len(b)+len(s)), b) // slices.Grow would zero it in one step
	}
	for len(s) > step {
		b, s = appendStep(b, s[:step]), s[step:]
	}
	return append(b, s...)
}

// appendStep is not inlined, because the start of a function call is a reliable preemption point.
//
//go:noinline
func appendStep(b, s []byte) []byte { return append(b, s...) }

// AppendDescriptor appends the encoding of a descriptor:
//
//	[format 1][partition][keyspace][start][end][generation][next replica][count]([id][node][role byte])*
//
// Replicas must be sorted by ID, as Descriptor promises.
func AppendDescriptor(b []byte, d *Descriptor) []byte {
	b = append(b, descriptorFormat)
	b = binary.AppendUvarint(b, uint64(d.Partition))
	b = binary.AppendUvarint(b, uint64(d.Keyspace))
	b = AppendBytes(b, d.Span.Start)
	b = AppendBytes(b, d.Span.End)
	b = binary.AppendUvarint(b, uint64(d.Generation))
	b = binary.AppendUvarint(b, uint64(d.NextReplica))
	b = binary.AppendUvarint(b, uint64(len(d.Replicas)))
	for _, r := range d.Replicas {
		b = binary.AppendUvarint(b, uint64(r.ID))
		b = binary.AppendUvarint(b, uint64(r.Node))
		b = append(b, byte(r.Role))
	}
	return b
}

// DecodeDescriptor decodes a value written by AppendDescriptor. Trailing bytes are an error.
func DecodeDescriptor(b []byte) (*Descriptor, error) {
	d := NewDecoder("descriptor", b)
	v := d.Descriptor()
	if err := d.Finish(); err != nil {
		return nil, err
	}
	return v, nil
}

// Validate returns an Invalid error if the descriptor is malformed, and nil otherwise.
func (d *Descriptor) Validate() error {
	switch {
	case d.Partition == 0:
		return Errorf(Invalid, "descriptor has no partition ID")
	case d.Generation == 0:
		return Errorf(Invalid, "descriptor of partition %d has generation 0; generations start at 1", d.Partition)
	case d.Span.IsEmpty():
		return Errorf(Invalid, "the span of partition %d is empty", d.Partition)
	case len(d.Replicas) == 0 || len(d.Replicas) > ReplicasMax:
		return Errorf(Invalid, "partition %d has %d replicas; it needs 1 to %d",
			d.Partition, len(d.Replicas), ReplicasMax)
	}
	nodes := make([]NodeID, 0, len(d.Replicas))
	for i, r := range d.Replicas {
		switch {
		case r.ID == 0 || r.Node == 0:
			return Errorf(Invalid, "partition %d has a replica without a replica ID or node ID", d.Partition)
		case i > 0 && d.Replicas[i-1].ID >= r.ID:
			return Errorf(Invalid, "the replicas of partition %d are not sorted by ID", d.Partition)
		case r.ID >= d.NextReplica:
			return Errorf(Invalid, "replica %d of partition %d has an ID that was never allocated: it is not below the next replica ID %d", r.ID, d.Partition, d.NextReplica)
		case r.Role != RoleVoter && r.Role != RoleLearner:
			return Errorf(Invalid, "replica %d of partition %d has the unknown role %d", r.ID, d.Partition, r.Role)
		case slices.Contains(nodes, r.Node):
			return Errorf(Invalid, "partition %d has two replicas on node %d", d.Partition, r.Node)
		}
		nodes = append(nodes, r.Node)
	}
	return nil
}

// AppendKeyspace appends the encoding of a keyspace:
//
//	[format 1][id][name][scheme byte][partitions][retention in nanoseconds]
//
// If Recreated is set, the scheme byte has the bit schemeRecreated, and the timestamp follows it.
// If Replicas is ReplicasRaised, it has the bit schemeRaised. If FirstPartition is set, it has the bit
// schemeMerged, and that ID precedes the number of partitions.
func AppendKeyspace(b []byte, k Keyspace) []byte {
	b = append(b, keyspaceFormat)
	b = binary.AppendUvarint(b, uint64(k.ID))
	b = AppendString(b, k.Name)
	if k.Replicas == ReplicasRaised {
		k.Scheme |= schemeRaised
	}
	if k.FirstPartition != 0 {
		k.Scheme |= schemeMerged
	}
	if k.Recreated == 0 {
		b = append(b, byte(k.Scheme))
	} else {
		b = binary.BigEndian.AppendUint64(append(b, byte(k.Scheme|schemeRecreated)), uint64(k.Recreated))
	}
	if k.FirstPartition != 0 {
		b = binary.AppendUvarint(b, uint64(k.FirstPartition))
	}
	b = binary.AppendUvarint(b, uint64(k.Partitions))
	return AppendRetention(b, k.Retention)
}

const schemeRecreated, schemeRaised, schemeMerged = 0x80, 0x40, 0x20

// AppendRetention appends a retention, which must not be negative, in nanoseconds.
func AppendRetention(b []byte, d time.Duration) []byte { return binary.AppendUvarint(b, uint64(d)) }

// Retention decodes a value written by AppendRetention.
func (d *Decoder) Retention() time.Duration { return time.Duration(d.Uvarint(math.MaxInt64)) }

// DecodeKeyspace decodes a value written by AppendKeyspace. Trailing bytes are an error.
func DecodeKeyspace(b []byte) (Keyspace, error) {
	d := NewDecoder("keyspace", b)
	k := d.Keyspace()
	if err := d.Finish(); err != nil {
		return Keyspace{}, err
	}
	return k, nil
}

// AppendNodeInfo appends the encoding of an entry of the node registry:
//
//	[format 1][id][address][locality][nonce, 8 bytes big-endian][flags: 1 core, 2 replaced]
func AppendNodeInfo(b []byte, n NodeInfo) []byte {
	b = append(b, nodeInfoFormat)
	b = binary.AppendUvarint(b, uint64(n.ID))
	b = AppendString(b, n.Address)
	b = AppendString(b, n.Locality)
	b = binary.BigEndian.AppendUint64(b, n.Nonce)
	var flags byte
	if n.Core {
		flags |= nodeFlagCore
	}
	if n.Replaced {
		flags |= nodeFlagReplaced
	}
	return append(b, flags)
}

// DecodeNodeInfo decodes a value written by AppendNodeInfo. Trailing bytes are an error.
func DecodeNodeInfo(b []byte) (NodeInfo, error) {
	d := NewDecoder("node info", b)
	n := d.NodeInfo()
	if err := d.Finish(); err != nil {
		return NodeInfo{}, err
	}
	return n, nil
}

// Decoder reads the canonical encodings of this package. Errors are sticky: after the first one,
// all reads return zero values, and Finish returns that error, with Kind Corruption or TooNew.
// Decoded values do not alias the input.
type Decoder struct {
	what string
	in   codec.Reader
	err  *Error // set by Fail and Newer; low-level failures are kept in the field in
}

// NewDecoder returns a Decoder for b. Error messages use what as the name of the decoded value.
func NewDecoder(what string, b []byte) *Decoder { return &Decoder{what: what, in: codec.NewReader(b)} }

// Fail records a Corruption error, unless an error is already recorded.
func (d *Decoder) Fail(format string, args ...any) {
	d.fail(Errorf(Corruption, "%s: %s", d.what, fmt.Sprintf(format, args...)))
}

// Newer records a TooNew error, which means that only a newer release can read the input, unless an
// error is already recorded.
func (d *Decoder) Newer(format string, args ...any) {
	d.fail(Newer("%s: %s", d.what, fmt.Sprintf(format, args...)))
}

func (d *Decoder) fail(err *Error) {
	if d.in.Failed() {
		return
	}
	d.err = err
	d.in.Fail(err.Message)
}

// Err returns the first error, or nil if there has been none.
func (d *Decoder) Err() error {
	switch {
	case d.err != nil:
		return d.err
	case d.in.Failed():
		return Errorf(Corruption, "%s: %s", d.what, d.in.Failure())
	}
	return nil
}

// Finish returns the first error. Unread input counts as an error.
func (d *Decoder) Finish() error {
	if d.More() {
		d.Fail("%d unexpected trailing bytes", len(d.in.Rest()))
	}
	return d.Err()
}

// More reports whether bytes are left to read.
func (d *Decoder) More() bool { return len(d.in.Rest()) != 0 }

// Byte reads one byte.
func (d *Decoder) Byte() byte { return d.in.Byte() }

// Format reads a format byte. It records TooNew if the byte is above known, and Corruption if it is
// below.
func (d *Decoder) Format(known byte) {
	switch v := d.Byte(); {
	case v > known:
		d.Newer("format %d is unknown; this release supports formats up to %d", v, known)
	case v < known:
		d.Fail("format %d is invalid; this release supports only format %d", v, known)
	}
}

// Uint64 reads 8 bytes, big-endian.
func (d *Decoder) Uint64() uint64 { return d.in.Uint64() }

// Uvarint reads a varint, which must be in its shortest form and must not exceed limit.
func (d *Decoder) Uvarint(limit uint64) uint64 {
	v := d.in.Uvarint()
	if v > limit {
		d.Fail("number %d exceeds the maximum of %d", v, limit)
		return 0
	}
	return v
}

// Count reads the length of a list, which must not exceed limit. The remaining input must have at
// least elementBytes for each element, so that a corrupt count cannot cause a huge allocation.
func (d *Decoder) Count(limit, elementBytes int) int {
	n := d.Uvarint(uint64(limit))
	if left := len(d.in.Rest()); n > uint64(left/max(elementBytes, 1)) {
		d.Fail("list claims %d elements, but only %d bytes remain", n, left)
		return 0
	}
	return int(n)
}

// Bytes reads a byte string of at most limit bytes. It returns nil for an empty string.
func (d *Decoder) Bytes(limit int) []byte {
	n := d.Count(limit, 1)
	if n == 0 {
		return nil
	}
	return slices.Clone(d.in.Take(n))
}

// String reads a byte string of at most limit bytes as a string.
func (d *Decoder) String(limit int) string { return string(d.in.Take(d.Count(limit, 1))) }

// Descriptor reads one descriptor.
func (d *Decoder) Descriptor() *Descriptor {
	const fullKeyBytesMax = KeyspacePrefixBytes + BucketBytes + KeyBytesMax
	d.Format(descriptorFormat)
	v := &Descriptor{
		Partition: PartitionID(d.Uvarint(maxUint64)),
		Keyspace:  KeyspaceID(d.Uvarint(1<<32 - 1)),
	}
	v.Span.Start = d.Bytes(fullKeyBytesMax + 1)
	v.Span.End = d.Bytes(fullKeyBytesMax + 1)
	v.Generation = Generation(d.Uvarint(maxUint64))
	v.NextReplica = ReplicaID(d.Uvarint(maxUint64))
	n := d.Count(ReplicasMax, 3)
	for i := range n {
		r := Replica{ID: ReplicaID(d.Uvarint(maxUint64)), Node: NodeID(d.Uvarint(maxUint64)), Role: Role(d.Byte())}
		if !d.in.Failed() && r.Role != RoleVoter && r.Role != RoleLearner {
			d.Newer("unknown role %d", r.Role)
		}
		if !d.in.Failed() && i > 0 && v.Replicas[i-1].ID >= r.ID {
			d.Fail("replicas are not sorted by ID")
		}
		if d.in.Failed() {
			return v
		}
		v.Replicas = append(v.Replicas, r)
	}
	return v
}

// Keyspace reads one keyspace.
func (d *Decoder) Keyspace() Keyspace {
	d.Format(keyspaceFormat)
	k := Keyspace{ID: KeyspaceID(d.Uvarint(1<<32 - 1)), Name: d.String(KeyspaceNameBytesMax), Scheme: Scheme(d.Byte())}
	if k.Scheme&schemeRaised != 0 {
		k.Scheme = k.Scheme &^ schemeRaised
		k.Replicas = ReplicasRaised
	}
	if k.Scheme&schemeRecreated != 0 {
		k.Scheme = k.Scheme &^ schemeRecreated
		k.Recreated = Timestamp(d.Uint64())
		if k.Recreated == 0 {
			d.Fail("the timestamp of the creation is 0")
		}
	}
	if k.Scheme&schemeMerged != 0 {
		k.Scheme = k.Scheme &^ schemeMerged
		k.FirstPartition = PartitionID(d.Uvarint(maxUint64))
		if k.FirstPartition == 0 {
			d.Fail("the first partition is 0")
		}
	}
	k.Partitions = int(d.Uvarint(1 << 31))
	k.Retention = d.Retention()
	if !d.in.Failed() && (k.Scheme < SchemeRange || k.Scheme > SchemeRevisioned) {
		d.Newer("unknown scheme %d", k.Scheme)
	}
	return k
}

// NodeInfo reads one entry of the node registry.
func (d *Decoder) NodeInfo() NodeInfo {
	d.Format(nodeInfoFormat)
	n := NodeInfo{
		ID: NodeID(d.Uvarint(maxUint64)), Address: d.String(AddressBytesMax),
		Locality: d.String(LocalityBytesMax), Nonce: d.Uint64(),
	}
	flags := d.Byte()
	if !d.in.Failed() && flags&^(nodeFlagCore|nodeFlagReplaced) != 0 {
		d.Newer("unknown flags %#x", flags)
	}
	n.Core = flags&nodeFlagCore != 0
	n.Replaced = flags&nodeFlagReplaced != 0
	return n
}

const maxUint64 = 1<<64 - 1
