package revision

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Each stored version consists of a metadata head followed by the user's value. This is a stored
// format:
//
//	head = [revisions since the key was created, uvarint][version, uvarint][lease, uvarint]
const headBytesMax = 3 * binary.MaxVarintLen64

func appendHead(dst []byte, x *kv.KeyValue) []byte {
	dst = binary.AppendUvarint(dst, uint64(x.ModRevision-x.CreateRevision))
	dst = binary.AppendUvarint(dst, uint64(x.Version))
	return binary.AppendUvarint(dst, uint64(x.Lease))
}

// decodeKeyValue decodes a stored version of a key. The returned value aliases stored.
func decodeKeyValue(k kv.Key, at kv.Timestamp, stored []byte) (kv.KeyValue, error) {
	c := codec.NewReader(stored)
	since, version, lease := c.Uvarint(), c.Uvarint(), c.Uvarint()
	if c.Failed() || since >= uint64(at) || int64(version) <= 0 {
		return kv.KeyValue{}, kv.Errorf(kv.Corruption,
			"the stored value of key %x at revision %d has an invalid header; replace this replica", []byte(k), at)
	}
	return kv.KeyValue{
		Key: k, Value: c.Rest(), ModRevision: kv.Revision(at), CreateRevision: kv.Revision(uint64(at) - since),
		Version: int64(version), Lease: kv.LeaseID(lease),
	}, nil
}

// decodeVersion decodes an engine version of a key, and returns nil for a tombstone.
func decodeVersion(k kv.Key, v *mvcc.Version) (*kv.KeyValue, error) {
	if v.Tombstone {
		return nil, nil
	}
	x, err := decodeKeyValue(k, v.Timestamp, v.Value)
	if err != nil {
		return nil, err
	}
	return &x, nil
}

// The kinds of a keyspace's metadata rows. The kind is the byte after the keyspace prefix. This is
// a stored format, and the numbers below are sizes in bytes.
const (
	rowCompacted byte = 'c' // value: [compacted revision 8]
	rowLease     byte = 'l' // key: [lease ID 8]; value: TTL in milliseconds, uvarint
	rowLeaseKey  byte = 'k' // key: [lease ID 8][attached key without the keyspace prefix]; no value
	rowEndpoint  byte = 'm' // key: [node 8]; value: URL of its etcd port
	rowGaps      byte = 'g' // value: [after 8][to 8] for each range of skipped revisions
	rowFloor     byte = 'f' // value: [revision 8] to which a recreated keyspace jumps before its first write
	rowImport    byte = 'i' // present during an import; value: [import ID 8]
	// key: [node 8][slot, uvarint]
	// value: [sequence number 8][revision, uvarint][lease, uvarint][oldest, uvarint][outline]
	rowReceipt   byte = 'w'
	rowDiscarded byte = 'x' // key: [node 8]; value: [highest sequence number of its deleted receipts 8]
)

func rowKey(k kv.KeyspaceID, kind byte) kv.Key { return append(kv.MakeKey(k, nil), kind) }

func leaseRow(k kv.KeyspaceID, id kv.LeaseID) kv.Key {
	return binary.BigEndian.AppendUint64(rowKey(k, rowLease), uint64(id))
}

func leaseKeyRow(id kv.LeaseID, key kv.Key) kv.Key {
	row := make(kv.Key, 0, kv.KeyspacePrefixBytes+1+8+len(key))
	row = append(append(row, key[:kv.KeyspacePrefixBytes]...), rowLeaseKey)
	row = binary.BigEndian.AppendUint64(row, uint64(id))
	return append(row, key[kv.KeyspacePrefixBytes:]...)
}

func endpointRow(k kv.KeyspaceID, n kv.NodeID) kv.Key {
	return binary.BigEndian.AppendUint64(rowKey(k, rowEndpoint), uint64(n))
}

func appendSlotKey(dst []byte, k kv.KeyspaceID, n kv.NodeID, slot uint16) kv.Key {
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(k)), rowReceipt)
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(dst, uint64(n)), uint64(slot))
}

// receiptRow returns the row of a receipt. It appends the key and the value to room.
func receiptRow(room []byte, k kv.KeyspaceID, n kv.NodeID, slot uint16, r receipt) command.Row {
	key := appendSlotKey(room, k, n, slot)
	value := binary.BigEndian.AppendUint64(key[len(key):], r.seq)
	value = binary.AppendUvarint(binary.AppendUvarint(value, uint64(r.revision)), uint64(r.lease))
	return command.Row{Key: key, Value: append(binary.AppendUvarint(value, uint64(r.oldest)), r.outline...)}
}

func readReceipt(value *codec.Reader) receipt {
	r := receipt{seq: value.Uint64(), revision: kv.Revision(value.Uvarint()), lease: kv.LeaseID(value.Uvarint())}
	r.oldest = kv.Revision(value.Uvarint())
	r.outline = slices.Clone(value.Rest())
	if _, ok := decodeOutline(r.outline); !ok && len(r.outline) > 0 {
		value.Fail("a receipt has a malformed outline")
	}
	return r
}

func discardedRow(k kv.KeyspaceID, n kv.NodeID) kv.Key {
	return binary.BigEndian.AppendUint64(rowKey(k, rowDiscarded), uint64(n))
}
