// Package queues describes how locks, elections and groups are stored in kv.KeyspaceLeases, and lists
// them for kvcli and the console. Package client takes part in them.
package queues

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Kind is the prefix of the keys of all queues of one kind.
type Kind string

// The kinds. Names in keys are URL-escaped, so they may contain slashes.
const (
	Locks     Kind = "locks/"     // locks/NAME/LEASE holds a Process, or nothing before release 0.7.0
	Elections Kind = "elections/" // elections/NAME/LEASE-ID holds the name of a member
	Groups    Kind = "groups/"    // groups/NAME/MEMBER holds the member's data
)

// Prefix returns the prefix of the keys of one queue.
func (k Kind) Prefix(name string) string { return string(k) + url.PathEscape(name) + "/" }

// Queue holds the entries of one name, oldest first. The first entry of a lock or an election is its
// owner, and the others follow it in this order.
type Queue struct {
	Name    string
	Entries []Entry // never empty
}

// Entry is a contender or a member.
type Entry struct {
	Name  string // the last part of its key
	Value []byte // nil for Groups
	Lease kv.LeaseID
	Token kv.Revision // the fencing token that it has as the owner
}

// Router is the part of a router that a Reader uses.
type Router interface {
	Refresh(ctx context.Context, keyspace string) *kv.Error
	Keyspace(ctx context.Context, name string) (kv.Keyspace, *kv.Error)
	Revisioned(context.Context, kv.Keyspace, *kv.RevisionedRequest) (*kv.Response, *kv.Error)
}

const (
	// refreshTimeout limits the wait for the core, without which the known keyspace is read.
	refreshTimeout = time.Second
	pageBytes      = 256 << 10
)

// Reader reads queues. All its reads are at one revision, so that groups agree with their elections.
type Reader struct {
	Keyspace kv.Keyspace
	// BytesMax, unless it is 0, ends a read after about that many bytes. Partial is then set, and
	// the later queues are missing.
	BytesMax int
	Partial  bool

	router   Router
	revision kv.Revision
}

// Open returns a Reader. It fails with kv.NotFound if the cluster has never had a lease.
func Open(ctx context.Context, r Router) (*Reader, *kv.Error) {
	soon, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	_ = r.Refresh(soon, kv.KeyspaceLeases) // it may have been dropped and created again
	keyspace, err := r.Keyspace(ctx, kv.KeyspaceLeases)
	if err != nil {
		return nil, err
	}
	return &Reader{Keyspace: keyspace, router: r}, nil
}

// Read returns the queue of a name if it has entries, or all queues of the kind if name is empty.
func (r *Reader) Read(ctx context.Context, kind Kind, name string) ([]Queue, *kv.Error) {
	prefix := string(kind)
	if name != "" {
		prefix = kind.Prefix(name)
	}
	rows, complete, err := r.rows(ctx, prefix, kind == Groups)
	if err != nil {
		return nil, err
	}
	var all []Queue
	var last string
	for _, row := range rows {
		queue, entry, _ := strings.Cut(string(r.Keyspace.UserKey(row.Key)[len(kind):]), "/")
		if len(all) == 0 || queue != last {
			all, last = append(all, Queue{Name: unescape(queue)}), queue
		}
		q := &all[len(all)-1]
		q.Entries = append(q.Entries, Entry{unescape(entry), row.Value, row.Lease, row.CreateRevision})
	}
	if !complete {
		all = all[:max(len(all)-1, 0)] // the owner of the last queue may be missing
		r.Partial = true
	}
	for _, q := range all {
		slices.SortFunc(q.Entries, func(a, b Entry) int { return cmp.Compare(a.Token, b.Token) })
	}
	return all, nil
}

func (r *Reader) rows(
	ctx context.Context, prefix string, keysOnly bool,
) (rows []kv.KeyValue, complete bool, _ *kv.Error) {
	from := r.Keyspace.FullKey([]byte(prefix))
	end := kv.PrefixEnd(from)
	for read := 0; len(from) > 0 && (r.BytesMax == 0 || read < r.BytesMax); {
		a, err := r.router.Revisioned(ctx, r.Keyspace, &kv.RevisionedRequest{Range: &kv.Range{
			Keys: kv.Keys{Key: from, End: end}, Revision: r.revision,
			Bytes: pageBytes, KeysOnly: keysOnly, Uncounted: true,
		}})
		if err != nil {
			return nil, false, err
		}
		r.revision = cmp.Or(r.revision, a.Revisioned.Revision)
		for _, row := range a.Revisioned.Result.Rows {
			rows = append(rows, row)
			read += len(row.Key) + len(row.Value)
		}
		from = a.Revisioned.Result.Resume
	}
	return rows, len(from) == 0, nil
}

// unescape returns a part of a key unchanged if it is not URL-escaped.
func unescape(part string) string {
	name, err := url.PathUnescape(part)
	if err != nil {
		return part
	}
	return name
}
