package datadir

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// The layout of DATA/store. Numbers are big-endian. All formats share the same header and trailer,
// so that a newer file can be distinguished from a corrupt one:
//
//	magic   8 bytes  "KVDSTORE"
//	format  4 bytes  2, or 3 once the store is marked for a version above 7
//	length  4 bytes  size of the body
//	body
//	crc     4 bytes  CRC32C of all preceding bytes
//
//	body  = only in format 3: marked 4, reached 4 (versions); then in both:
//	        store id 8, nonce 8, cluster 8, node 8, incarnation 8, support 8 (ns),
//	        flags 1 (1 = formatted), address, founders, peers
//	address         = length uvarint, bytes
//	founders, peers = count uvarint, then registry entries encoded by kv.AppendNodeInfo
const (
	storeMagic = "KVDSTORE"
	// StoreFormat is the newest format of a data directory that this program supports.
	StoreFormat = 3
	// storeFormatFirst is the format of the first release, which rejects all newer formats. A store
	// keeps it until it is marked for a later version, which it is before its node runs.
	storeFormatFirst = 2
	storeHeaderBytes = len(storeMagic) + 8
	storeTailBytes   = 4
	storeBytesMax    = 16 << 20
	storeNodesMax    = 1 << 16
	nodeInfoBytesMin = 13

	flagFormatted = 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func encodeStore(s *Store) []byte {
	b := append(make([]byte, 0, 256), storeMagic...)
	format := uint32(storeFormatFirst)
	if s.Marked > kv.VersionOldest {
		format = StoreFormat
	}
	b = binary.BigEndian.AppendUint32(b, format)
	b = binary.BigEndian.AppendUint32(b, 0)
	if format > storeFormatFirst {
		b = binary.BigEndian.AppendUint32(b, uint32(s.Marked))
		b = binary.BigEndian.AppendUint32(b, uint32(s.Reached))
	}
	for _, n := range []uint64{s.StoreID, s.Nonce, s.Cluster, uint64(s.Node), s.Incarnation, uint64(s.Support)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	var flags byte
	if s.Formatted {
		flags |= flagFormatted
	}
	b = append(b, flags)
	b = kv.AppendString(b, s.Address)
	b = appendNodes(b, s.Founders)
	b = appendNodes(b, s.Peers)
	binary.BigEndian.PutUint32(b[len(storeMagic)+4:], uint32(len(b)-storeHeaderBytes))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func appendNodes(b []byte, nodes []kv.NodeInfo) []byte {
	b = binary.AppendUvarint(b, uint64(len(nodes)))
	for _, n := range nodes {
		b = kv.AppendNodeInfo(b, n)
	}
	return b
}

// decodeStore decodes a store file. Its error messages are predicates, to be appended to the file's
// name.
func decodeStore(b []byte) (Store, error) {
	damaged := kv.Errorf(kv.Corruption,
		"is damaged; start this node with an empty directory, and it joins as a new node")
	if len(b) < storeHeaderBytes+storeTailBytes || len(b) > storeBytesMax || string(b[:len(storeMagic)]) != storeMagic {
		return Store{}, damaged
	}
	body, sum := b[:len(b)-storeTailBytes], binary.BigEndian.Uint32(b[len(b)-storeTailBytes:])
	length := binary.BigEndian.Uint32(b[len(storeMagic)+4:])
	if crc32.Checksum(body, castagnoli) != sum || uint64(length) != uint64(len(body)-storeHeaderBytes) {
		return Store{}, damaged
	}
	d := kv.NewDecoder("the store file", body[storeHeaderBytes:])
	versions, err := decodeVersions(binary.BigEndian.Uint32(b[len(storeMagic):]), d)
	if err != nil {
		return Store{}, err
	}
	s := Store{
		StoreID:     d.Uint64(),
		Nonce:       d.Uint64(),
		Cluster:     d.Uint64(),
		Node:        kv.NodeID(d.Uint64()),
		Incarnation: d.Uint64(),
		Versions:    versions,
	}
	s.Support = time.Duration(d.Uint64())
	flags := d.Byte()
	s.Formatted = flags&flagFormatted != 0
	s.Address = d.String(kv.AddressBytesMax)
	s.Founders = decodeNodes(d)
	s.Peers = decodeNodes(d)
	if d.Finish() != nil || flags&^flagFormatted != 0 || s.StoreID == 0 || s.Nonce == 0 || s.Support <= 0 {
		return Store{}, damaged
	}
	return s, nil
}

// decodeVersions decodes the versions at the start of the body. They come first so that a store
// written by a newer program can be rejected without parsing the rest.
func decodeVersions(format uint32, d *kv.Decoder) (node.Versions, error) {
	switch {
	case format > StoreFormat:
		return node.Versions{}, kv.Errorf(kv.Denied,
			"has format %d, but this kvd supports formats up to %d; run the newer kvd that wrote it",
			format, StoreFormat)
	case format <= storeFormatFirst:
		return node.Versions{}, nil
	}
	both := d.Uint64()
	v := node.Versions{Marked: kv.Version(both >> 32), Reached: kv.Version(both & math.MaxUint32)}
	if v.Marked > kv.VersionNewest {
		return v, kv.Errorf(kv.Denied,
			"belongs to a cluster that is at or upgrading to version %d, but this kvd supports versions up to %d; run the newer kvd",
			v.Marked, kv.VersionNewest)
	}
	return v, nil
}

func decodeNodes(d *kv.Decoder) []kv.NodeInfo {
	var nodes []kv.NodeInfo
	for range d.Count(storeNodesMax, nodeInfoBytesMin) {
		nodes = append(nodes, d.NodeInfo())
	}
	return nodes
}
