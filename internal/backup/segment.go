package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// segment describes the changes of a cluster in the interval (From, To]. It is part of the stored
// format: one line with the description, followed by the last of its data files. The line is never
// encrypted, and holds all that a follower needs to continue.
type segment struct {
	Cluster uint64 `json:"cluster,string"`
	Chain   int64  `json:"chain"`
	// First and Last are the segment's number. They differ if segments without changes were joined.
	First      int64        `json:"first"`
	Last       int64        `json:"last"`
	From       kv.Timestamp `json:"from,string"`
	To         kv.Timestamp `json:"to,string"`
	Timeline   uint64       `json:"timeline,string,omitempty"` // of To
	Recipients string       `json:"recipients,omitempty"`
	Lifetimes  bool         `json:"lifetimes,omitempty"` // as in a manifest; the same throughout a chain
	Serial     uint64       `json:"serial"`              // of the policy from which the newest catalog was made
	// Newest is the highest ID of a keyspace with timestamps that the log follows. Revisions has the
	// revision that the log has reached in each revisioned keyspace.
	Newest    kv.KeyspaceID                 `json:"newest"`
	Revisions map[kv.KeyspaceID]kv.Revision `json:"revisions,omitempty"`
	// Settled has revisions that were decided before To. The last ones in the segment may be later.
	Settled map[kv.KeyspaceID]kv.Revision `json:"settled,omitempty"`
	ID      uint64                        `json:"id,string,omitempty"` // random; names the data files
	Files   []file                        `json:"files,omitempty"`
	// Witnesses are from the newest segment that has changes.
	Witnesses map[kv.KeyspaceID]witness `json:"witnesses,omitempty"`

	inline []byte // the contents of the last file
	path   string // of the object that it was read from
}

// The records of a segment have full keys, and take effect at the time in their field written, or
// later if they have revisions. The records of one key are in time order. A record without a key is
// part of a note.

// note is a change other than a write. It is part of the stored format.
type note struct {
	// Catalog replaces the definitions of all keyspaces, and the users. It lists no files.
	Catalog  *manifest     `json:"catalog,omitempty"`
	Keyspace kv.KeyspaceID `json:"keyspace,omitempty"`
	// Begin means that the log holds the whole keyspace from here on.
	Begin bool `json:"begin,omitempty"`
	// History has the compacted revision of a revisioned keyspace. Unless Begin is set, it also has
	// the revision that the preceding records complete, and the gaps since the previous note.
	History *history `json:"history,omitempty"`
	// Outage is the end of a period in which the follower got no timestamp.
	Outage kv.Timestamp `json:"outage,string,omitempty"`
}

// notePartBytes is the size of the parts into which a note is cut, so that each fits in a block.
const notePartBytes = 1 << 20

// records returns the parts of a note. All but the last have the flag deleted.
func (n *note) records(at kv.Timestamp) (all []record) {
	text, _ := json.Marshal(n) // every field can be encoded
	for part := range slices.Chunk(text, notePartBytes) {
		all = append(all, record{KeyValue: kv.KeyValue{Value: part}, written: at, deleted: true})
	}
	all[len(all)-1].deleted = false
	return all
}

func (s *segment) append(b []byte) []byte {
	line, _ := json.Marshal(s) // every field can be encoded
	return append(append(b, wrap(line)...), s.inline...)
}

// follows reports whether s continues the log exactly where before ends.
func (s *segment) follows(before *segment) bool {
	if s.Cluster != before.Cluster || s.Recipients != before.Recipients {
		return false
	}
	if s.First <= before.Last { // two packs overlap in a segment without changes
		return len(s.Files) == 0 && s.From <= before.To && before.To <= s.To
	}
	return s.First == before.Last+1 && s.From == before.To
}

// decodeSegments decodes a log object, which holds one segment or several consecutive ones.
func decodeSegments(path string, b []byte) (all []*segment, _ error) {
	for len(b) > 0 || len(all) == 0 {
		s, rest, err := decodeSegment(path, b)
		if err != nil {
			return nil, err
		} else if len(all) > 0 && !s.follows(all[len(all)-1]) {
			return nil, damaged(path, "is damaged: its segments are not consecutive")
		}
		b, all = rest, append(all, s)
	}
	return all, nil
}

func decodeSegment(path string, b []byte) (s *segment, rest []byte, _ error) {
	s = &segment{path: path}
	line, rest, ok := bytes.Cut(b, []byte("\n"))
	if _, err := unwrap(path, line, s); err != nil {
		return nil, nil, err
	}
	var size int64
	if len(s.Files) > 0 {
		size = s.Files[len(s.Files)-1].Bytes
	}
	switch {
	case !ok || size < 0 || size > int64(len(rest)):
		return nil, nil, damaged(path, "is truncated")
	case s.First > s.Last || s.From > s.To:
		return nil, nil, damaged(path, "is damaged: a segment ends before it begins")
	}
	s.inline = rest[:size]
	return s, rest[size:], nil
}

// salvage returns the intact segments of a damaged object that continue from a number. It cannot
// pass a damaged description, because only that tells the next one from a user's value.
func (c *logChain) salvage(path string, b []byte, number int64) (all []*segment) {
	for {
		s, rest, err := decodeSegment(path, b)
		b = rest
		switch {
		case err == nil && s.Last < number:
		case err != nil || s.Chain != c.number || s.First > number || c.inspect(s) != nil:
			return all
		default:
			all, number = append(all, s), s.Last+1
		}
	}
}

// layer returns the data files of a segment.
func (c *logChain) layer(s *segment, keys keyring) layer {
	return layer{
		&keyspace{ID: kv.KeyspaceID(s.ID), Files: s.Files},
		&manifest{ID: s.ID, Recipients: s.Recipients, dir: c.dir.Sub(partsName), keys: keys, format: format},
	}
}

// readSegment passes the records and notes of a segment to the two functions.
func (c *logChain) readSegment(
	ctx context.Context, s *segment, keys keyring, onRecord func(*record) error, onNote func(*note, kv.Timestamp),
) (err error) {
	var text []byte
	each := func(x *record) error {
		if len(x.Key) >= kv.KeyspacePrefixBytes {
			return onRecord(x)
		}
		text = append(text, x.Value...)
		if x.deleted {
			return nil
		}
		var n note
		if json.Unmarshal(text, &n) != nil || n.Catalog != nil && !n.Catalog.valid() ||
			n.Keyspace.Revisioned() != (n.History != nil) {
			return damaged(s.path, "is damaged: a note in segment %d cannot be read", s.First)
		}
		text = nil
		onNote(&n, x.written)
		return nil
	}
	l := c.layer(s, keys)
	for i := 0; i < len(s.Files) && err == nil; i++ {
		if i < len(s.Files)-1 {
			_, err = l.read(ctx, &s.Files[i], each)
		} else {
			_, err = l.decode(bytes.NewReader(s.inline), s.path, &s.Files[i], each)
		}
	}
	return err
}

// inspect verifies the checksums of the file within a segment, without decrypting it.
func (c *logChain) inspect(s *segment) error {
	if len(s.Files) == 0 {
		return nil
	}
	body, err := c.layer(s, keyring{}).readLabel(bytes.NewReader(s.inline), s.path, &s.Files[len(s.Files)-1])
	if err != nil {
		return err
	}
	return body.verify()
}
