package audit

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/kvd-db/kvd/kv"
)

// The operations of the log itself.
const (
	opStart   = "start"
	opStop    = "stop"
	opDropped = "dropped"
)

// The results other than the names of error kinds.
const (
	resultOK      = "ok"
	resultUnknown = "unknown"
)

const (
	// recordBytes and accessBytes estimate the memory of a Record and of an access, without keys.
	recordBytes, accessBytes = 320, 96
	// recordKeyBytesMax leaves room in the queue beside the largest commit.
	recordKeyBytesMax = queueBytesMax / 4
	// lineKeyBytes is the size at which a record continues on another line, because log collectors
	// limit the length of lines.
	lineKeyBytes = 32 << 10
)

// Record describes one operation. Its JSON names are part of kvd's interface.
type Record struct {
	Time        time.Time   `json:"time"`
	User        string      `json:"user,omitempty"`
	From        string      `json:"from,omitempty"`
	Op          string      `json:"op"`
	Result      string      `json:"result,omitempty"`
	Timestamp   uint64      `json:"timestamp,string,omitempty"`
	Revision    kv.Revision `json:"revision,omitempty"`
	Transaction string      `json:"transaction,omitempty"` // a digest of its ID
	Lease       string      `json:"lease,omitempty"`
	Detail      string      `json:"detail,omitempty"`
	Unclean     bool        `json:"unclean,omitempty"`
	Count       int64       `json:"count,omitempty"`
	Omitted     int         `json:"omitted_keys,omitempty"`

	keyspace kv.KeyspaceID
	accesses []access
	keyBytes int
}

// access is an operation on a full key or, if end is set, on a range.
type access struct {
	op       string
	key, end kv.Key
}

// Result returns the Record.Result of an operation that ended with err, which may be nil.
func Result(err *kv.Error) string {
	if err == nil {
		return resultOK
	}
	switch err.Kind {
	case kv.Ambiguous, kv.Timeout, kv.Canceled, kv.Closed, kv.Internal, kv.Expired:
		return resultUnknown
	}
	return err.Kind.String()
}

// add copies the keys, which may alias a large message. The bounds of a range have no limit of their own.
func (r *Record) add(op string, key, end kv.Key) {
	const longest = kv.KeyspacePrefixBytes + kv.BucketBytes + kv.KeyBytesMax + 1
	if r.keyBytes >= recordKeyBytesMax {
		r.Omitted++
		return
	}
	key, end = key[:min(len(key), longest)], end[:min(len(end), longest)]
	r.accesses = append(r.accesses, access{op, slices.Clone(key), slices.Clone(end)})
	r.keyBytes += accessBytes + len(key) + len(end)
}

func (r *Record) size() int { return recordBytes + len(r.Detail) + r.keyBytes }

// awaitsKeyspace reports whether r may have had an effect in a keyspace that the node does not know.
func (r *Record) awaitsKeyspace(keyspace func(kv.KeyspaceID) kv.Keyspace) bool {
	unknown := func(id kv.KeyspaceID) bool { return id != 0 && keyspace(id).ID == 0 }
	return (r.Result == resultOK || r.Result == resultUnknown) &&
		(unknown(r.keyspace) ||
			slices.ContainsFunc(r.accesses, func(a access) bool { return unknown(a.key.Keyspace()) }))
}

// line is a record with some of its keys.
type line struct {
	*Record
	Keyspace  string    `json:"keyspace,omitempty"` // only without keys
	Continued bool      `json:"continued,omitempty"`
	Keys      []lineKey `json:"keys,omitempty"`
}

type lineKey struct {
	Op         string        `json:"op"`
	Keyspace   string        `json:"keyspace,omitempty"`
	KeyspaceID kv.KeyspaceID `json:"keyspace_id,omitempty"` // only if the name is unknown
	Key        string        `json:"key,omitempty"`
	KeyBytes   []byte        `json:"key_base64,omitempty"`
	Range      bool          `json:"range,omitempty"`
	End        string        `json:"end,omitempty"`
	EndBytes   []byte        `json:"end_base64,omitempty"`
}

// encode appends the lines of r.
func (r *Record) encode(to *bytes.Buffer, keyspace func(kv.KeyspaceID) kv.Keyspace) {
	out := json.NewEncoder(to) // cannot fail with these types
	out.SetEscapeHTML(false)
	r.Time = r.Time.UTC()
	l, size := line{Record: r}, 0
	for _, a := range r.accesses {
		if size >= lineKeyBytes {
			_ = out.Encode(&l)
			l.Keys = l.Keys[:0]
			l.Continued = true
			size = 0
		}
		l.Keys = append(l.Keys, a.in(keyspace(a.key.Keyspace())))
		size += accessBytes + len(a.key) + len(a.end)
	}
	if len(l.Keys) == 0 {
		l.Keyspace = keyspace(r.keyspace).Name
	}
	_ = out.Encode(&l)
}

// in describes an access to keyspace k. The keys of two internal keyspaces derive from transaction IDs
// and idempotency keys, so they are left out, as are those of a keyspace that could be one of them.
func (a access) in(k kv.Keyspace) lineKey {
	l := lineKey{Op: a.op, Keyspace: k.Name, Range: len(a.end) > 0}
	switch k.Name {
	case "":
		l.KeyspaceID = a.key.Keyspace()
	case kv.KeyspaceExpiry, kv.KeyspaceRequests:
	default:
		l.Key, l.KeyBytes = textOrBytes(k.UserKey(a.key))
		l.End, l.EndBytes = textOrBytes(k.UserKey(a.end))
	}
	return l
}

// textOrBytes returns a key as text only if JSON preserves it and no terminal interprets it.
func textOrBytes(key []byte) (string, []byte) {
	if !utf8.Valid(key) || bytes.ContainsFunc(key, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "", key
	}
	return string(key), nil
}
