package console

import (
	"bytes"
	"context"
	"encoding/hex"
	"iter"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

const (
	entriesPerPage  = 50
	versionsPerPage = 20
	// shownValueBytesMax is the maximum number of bytes shown of a value.
	shownValueBytesMax = 4 << 10
	delimiter          = "/"
)

// keyBrowser answers the queries of the page's key browser for one keyspace.
type keyBrowser struct {
	keyspace browsable
	id       kv.KeyspaceID
}

// browsable is a keyspace of any scheme. Its iterators may stop after a page and one more element.
type browsable interface {
	// list yields the keys and prefixes of one level that follow the entry after.
	list(ctx context.Context, prefix, after []byte) iter.Seq2[client.Entry, error]
	// history yields the versions of a key up to a timestamp or revision, or all if that is 0. The
	// newest comes first.
	history(ctx context.Context, key []byte, upTo uint64) iter.Seq2[version, error]
}

// version is a write of a key. In a revisioned keyspace, Timestamp holds its revision.
type version struct {
	client.Version
	hasTime bool
}

// keyName is a whole key or prefix in kvcli's notation, so that the viewer can type or copy it.
type keyName struct {
	Key      string `json:"key"`
	IsPrefix bool   `json:"isPrefix"`
}

// isLevel reports whether a prefix groups the keys below it. It must be text, because in a tuple or
// another binary key, the delimiter is a byte like any other.
func isLevel(prefix []byte) bool {
	return bytes.HasSuffix(prefix, []byte(delimiter)) && utf8.Valid(prefix) &&
		!bytes.ContainsFunc(prefix, unicode.IsControl)
}

// throughDelimiter returns a key up to and including the first delimiter after prefix, or nil.
func throughDelimiter(prefix, key []byte) []byte {
	rest, below := bytes.CutPrefix(key, prefix)
	i := bytes.Index(rest, []byte(delimiter))
	if !below || i < 0 {
		return nil
	}
	return key[:len(prefix)+i+len(delimiter)]
}

// pathStep is a level above the entries of a listing.
type pathStep struct {
	Key  string `json:"key"`  // as in keyName
	Part string `json:"part"` // the text that this level adds to its parent's key
}

type keyListing struct {
	Path    []pathStep `json:"path"`
	Entries []keyName  `json:"entries"`
	Next    string     `json:"next"` // the parameter after for the next page; empty on the last page
	// KeyspaceID is the parameter id, which binds further queries to this keyspace.
	KeyspaceID kv.KeyspaceID `json:"keyspaceId"`
}

func (b *keyBrowser) list(ctx context.Context, prefix, after []byte) (any, error) {
	l := keyListing{KeyspaceID: b.id}
	for above := prefix[:0]; len(l.Path) < listedMax; {
		level := throughDelimiter(above, prefix)
		if !isLevel(level) {
			break
		}
		l.Path = append(l.Path, pathStep{literal.FormatKey(level), printName(string(level[len(above):]))})
		above = level
	}
	var last string
	for e, err := range b.keyspace.list(ctx, prefix, after) {
		if err != nil {
			return nil, err
		}
		if len(l.Entries) == entriesPerPage {
			l.Next = last
			break
		}
		l.Entries = append(l.Entries, keyName{literal.FormatKey(e.Key), e.IsPrefix})
		last = hex.EncodeToString(e.Key)
	}
	return l, nil
}

type keyHistory struct {
	Key        string        `json:"key"`
	IsPrefix   bool          `json:"isPrefix"` // the key also names a level of the listing
	Versions   []versionRow  `json:"versions"`
	Next       string        `json:"next"` // as in keyListing
	KeyspaceID kv.KeyspaceID `json:"keyspaceId"`
}

type versionRow struct {
	Version uint64   `json:"version,string"`
	At      int64    `json:"at"` // in Unix milliseconds; 0 for a revision
	Deleted bool     `json:"deleted"`
	Bytes   int      `json:"bytes"`
	Lines   []string `json:"lines"`
	Quoted  bool     `json:"quoted"`    // the value is not text, so it is shown in kvcli's notation
	Partial bool     `json:"truncated"` // only the start of the value is shown
}

func (b *keyBrowser) history(ctx context.Context, key, after []byte) (any, error) {
	h := keyHistory{Key: literal.FormatKey(key), IsPrefix: isLevel(key), KeyspaceID: b.id}
	upTo, _ := strconv.ParseUint(string(after), 10, 64) // 0 on the first page
	for v, err := range b.keyspace.history(ctx, key, upTo) {
		if upTo != 0 && kv.KindOf(err) == kv.TooOld { // the rest was collected since the previous page
			break
		}
		if err != nil {
			return nil, err
		}
		if len(h.Versions) == versionsPerPage {
			// The time of v itself may be too old to read at, although v is retained.
			h.Next = hex.EncodeToString(strconv.AppendUint(nil, h.Versions[versionsPerPage-1].Version-1, 10))
			break
		}
		h.Versions = append(h.Versions, newVersionRow(v))
	}
	return h, nil
}

func newVersionRow(v version) versionRow {
	row := versionRow{Version: uint64(v.Timestamp), Deleted: v.Deleted, Bytes: len(v.Value)}
	if v.hasTime {
		row.At = v.Timestamp.UnixMillis()
	}
	end := min(len(v.Value), shownValueBytesMax)
	for end < len(v.Value) && end > shownValueBytesMax-utf8.UTFMax && !utf8.RuneStart(v.Value[end]) {
		end--
	}
	shown := v.Value[:end]
	row.Partial = end < len(v.Value)
	row.Quoted = !utf8.Valid(shown) ||
		bytes.ContainsFunc(shown, func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' })
	row.Lines = strings.Split(string(shown), "\n")
	if row.Quoted {
		row.Lines = []string{literal.Format(shown)}
	}
	return row
}

// ordinaryKeyspace is a range or hash keyspace.
type ordinaryKeyspace struct{ db *client.Client }

func (k ordinaryKeyspace) list(ctx context.Context, prefix, after []byte) iter.Seq2[client.Entry, error] {
	return func(yield func(client.Entry, error) bool) {
		// ungroup yields the keys below a prefix of List that is no level, and reports whether to go on.
		ungroup := func(group, from []byte) bool {
			r := client.Range{Start: from, End: kv.PrefixEnd(group)}
			for p, err := range k.db.Scan(ctx, r, client.KeysOnly(), client.Limit(entriesPerPage+1)) {
				if !yield(client.Entry{Pair: p}, err) {
					return false
				}
			}
			return true
		}
		group := throughDelimiter(prefix, after)
		if group != nil && !isLevel(group) && !ungroup(group, kv.Key(after).Next()) {
			return
		}
		for e, err := range k.db.List(ctx, prefix, []byte(delimiter), client.KeysOnly(), client.StartAfter(after)) {
			var more bool
			if e.IsPrefix && !isLevel(e.Key) {
				more = ungroup(e.Key, e.Key)
			} else {
				more = yield(e, err)
			}
			if !more {
				return
			}
		}
	}
}

func (k ordinaryKeyspace) history(ctx context.Context, key []byte, upTo uint64) iter.Seq2[version, error] {
	return func(yield func(version, error) bool) {
		var from []client.ScanOption
		if upTo != 0 {
			from = append(from, client.WithBound(client.At(kv.Timestamp(upTo))))
		}
		for v, err := range k.db.History(ctx, key, from...) {
			if !yield(version{v, true}, err) {
				return
			}
		}
	}
}

// revisionedKeyspace is a keyspace of etcd clients, which package client does not read.
type revisionedKeyspace struct {
	router   reviser
	keyspace kv.Keyspace
}

// reviser is the part of a router that reads a revisioned keyspace.
type reviser interface {
	Revisioned(context.Context, kv.Keyspace, *kv.RevisionedRequest) (*kv.Response, *kv.Error)
}

// first returns the first row that q selects, or nil. A page that meets very many deleted keys ends
// without a row, which is not the end of the range.
func (k revisionedKeyspace) first(ctx context.Context, q kv.Range) (*kv.KeyValue, *kv.Error) {
	q.Limit = 1
	q.Uncounted = true
	for len(q.Key) > 0 {
		a, err := k.router.Revisioned(ctx, k.keyspace, &kv.RevisionedRequest{Range: new(q)})
		if err != nil {
			return nil, err
		}
		if rows := a.Revisioned.Result.Rows; len(rows) > 0 {
			return &rows[0], nil
		}
		q.Key = a.Revisioned.Result.Resume
	}
	return nil, nil
}

func (k revisionedKeyspace) list(ctx context.Context, prefix, after []byte) iter.Seq2[client.Entry, error] {
	// entryOf returns the entry that covers key, and the first full key beyond it.
	entryOf := func(key []byte) (client.Entry, kv.Key) {
		if level := throughDelimiter(prefix, key); isLevel(level) {
			return client.Entry{Pair: client.Pair{Key: level}, IsPrefix: true}, kv.PrefixEnd(k.keyspace.FullKey(level))
		}
		return client.Entry{Pair: client.Pair{Key: key}}, k.keyspace.FullKey(key).Next()
	}
	return func(yield func(client.Entry, error) bool) {
		start := k.keyspace.FullKey(prefix)
		end := kv.PrefixEnd(start)
		if bytes.HasPrefix(after, prefix) && len(after) > 0 {
			_, start = entryOf(after)
		}
		for bytes.Compare(start, end) < 0 {
			row, err := k.first(ctx, kv.Range{Keys: kv.Keys{Key: start, End: end}, KeysOnly: true})
			if err != nil {
				yield(client.Entry{}, err)
			}
			if row == nil {
				return
			}
			var e client.Entry
			e, start = entryOf(k.keyspace.UserKey(row.Key))
			if !yield(e, nil) {
				return
			}
		}
	}
}

// history goes back to the creation of the key or to the last compaction.
func (k revisionedKeyspace) history(ctx context.Context, key []byte, upTo uint64) iter.Seq2[version, error] {
	return func(yield func(version, error) bool) {
		for at := kv.Revision(upTo); ; {
			row, err := k.first(ctx, kv.Range{Keys: kv.Keys{Key: k.keyspace.FullKey(key)}, Revision: at})
			if err != nil && err.Kind != kv.TooOld {
				yield(version{}, err)
			}
			if row == nil ||
				!yield(version{Version: client.Version{Timestamp: kv.Timestamp(row.ModRevision), Value: row.Value}},
					nil) || row.Version == 1 {
				return
			}
			at = row.ModRevision - 1
		}
	}
}
