package console

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

const (
	// coordinationKeysMax and coordinationBytesMax limit the keys that are read of each kind: locks,
	// members and candidates.
	coordinationKeysMax  = 5000
	coordinationBytesMax = 1 << 20
	membersMax           = 10 // members named per group
)

// coordination describes the leases, locks and groups that package client keeps in
// kv.KeyspaceLeases.
type coordination struct {
	Leases     []leaseRow     `json:"leases"`
	LeaseCount int            `json:"leaseCount"`
	Locks      []namedLockRow `json:"locks"`
	LockCount  int            `json:"lockCount"`
	Groups     []groupRow     `json:"groups"`
	GroupCount int            `json:"groupCount"`
	Partial    bool           `json:"partial"` // there were too many keys to read them all
	Trouble    string         `json:"trouble"` // why nothing is known
}

type leaseRow struct {
	ID    string   `json:"id"` // as kvcli prints it
	TTL   float64  `json:"ttl"`
	Left  float64  `json:"left"`
	Holds []string `json:"holds"` // its first locks, memberships and leaderships
}

type namedLockRow struct {
	Name    string      `json:"name"`
	Lease   string      `json:"lease"`
	Token   kv.Revision `json:"token,string"`
	Waiters int         `json:"waiters"`
}

type groupRow struct {
	Name        string      `json:"name"`
	Members     []string    `json:"members"`
	MemberCount int         `json:"memberCount"`
	Leader      string      `json:"leader"`
	Token       kv.Revision `json:"token,string"` // 0 if there is no leader
	Candidates  int         `json:"candidates"`   // members that wait for the leadership
}

func (c *Console) coordination(r *router.Router) *coordination {
	return c.coordinations.get(snapshotFresh, func(*coordination) *coordination {
		ctx, cancel := context.WithTimeout(context.Background(), dataTimeout)
		defer cancel()
		x := coordinationReader{
			router: r, keys: keyPrinter{format: c.options.FormatKey}, holds: map[kv.LeaseID][]string{},
		}
		if err := x.read(ctx); err != nil && err.Kind != kv.NotFound { // the first lease creates the keyspace
			return &coordination{Trouble: err.Message}
		}
		return &x.coordination
	})
}

type coordinationReader struct {
	coordination
	router   *router.Router
	keyspace kv.Keyspace
	keys     keyPrinter
	revision kv.Revision // of the first read, at which the others are made
	holds    map[kv.LeaseID][]string
}

func (x *coordinationReader) read(ctx context.Context) (err *kv.Error) {
	if x.keyspace, err = x.router.Keyspace(ctx, kv.KeyspaceLeases); err != nil {
		return err
	}
	var queues [3][]queue
	for i, prefix := range []string{"locks/", "groups/", "elections/"} {
		if queues[i], err = x.queues(ctx, prefix); err != nil {
			return err
		}
	}
	x.addLocks(queues[0])
	x.addGroups(queues[1], queues[2])
	a, err := x.router.Revisioned(ctx, x.keyspace, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	if err == nil {
		x.addLeases(a.Revisioned.Leases)
	}
	return err
}

// queue holds the keys PREFIX/NAME/... of one name, oldest first. The first key of a lock or an
// election is its owner. The keys hold only the part after the name.
type queue struct {
	name string
	rows []kv.KeyValue
}

// queues reads the queues below prefix. All calls read at one revision, so that the groups agree
// with their elections.
func (x *coordinationReader) queues(ctx context.Context, prefix string) (all []queue, _ *kv.Error) {
	start := x.keyspace.FullKey([]byte(prefix))
	a, err := x.router.Revisioned(ctx, x.keyspace, &kv.RevisionedRequest{Range: &kv.Range{
		Keys: kv.Keys{Key: start, End: kv.PrefixEnd(start)}, Revision: x.revision,
		Limit: coordinationKeysMax, Bytes: coordinationBytesMax,
		KeysOnly: prefix != "elections/", Uncounted: true, // the value of a candidate is its name
	}})
	if err != nil {
		return nil, err
	}
	x.revision = cmp.Or(x.revision, a.Revisioned.Revision)
	result := &a.Revisioned.Result
	last := ""
	for _, row := range result.Rows {
		name, rest, _ := strings.Cut(string(row.Key[len(start):]), "/")
		if len(all) == 0 || name != last {
			all, last = append(all, queue{name: x.name(name)}), name
		}
		row.Key = kv.Key(rest)
		all[len(all)-1].rows = append(all[len(all)-1].rows, row)
	}
	if len(result.Rows) == coordinationKeysMax || len(result.Resume) > 0 {
		all = all[:max(len(all)-1, 0)]
		x.Partial = true // the owner of the last queue may be missing
	}
	for _, q := range all {
		slices.SortFunc(q.rows, func(a, b kv.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	}
	return all, nil
}

// name formats a URL-escaped part of a key.
func (x *coordinationReader) name(escaped string) string {
	name, err := url.PathUnescape(escaped)
	if err != nil {
		name = escaped
	}
	return x.keys.userKey([]byte(name))
}

func leaseText(id kv.LeaseID) string { return strconv.FormatUint(uint64(id), 16) }

func (x *coordinationReader) hold(row *kv.KeyValue, what string) {
	if len(x.holds[row.Lease]) < locksMax {
		x.holds[row.Lease] = append(x.holds[row.Lease], what)
	}
}

// addLocks lists the locks, those with the most waiters first.
func (x *coordinationReader) addLocks(locks []queue) {
	for _, q := range locks {
		holder := &q.rows[0]
		x.Locks = append(x.Locks, namedLockRow{
			Name: q.name, Lease: leaseText(holder.Lease), Token: holder.CreateRevision, Waiters: len(q.rows) - 1,
		})
		x.hold(holder, "holds lock "+q.name)
		for i := range q.rows[1:] {
			x.hold(&q.rows[i+1], "waits for lock "+q.name)
		}
	}
	slices.SortStableFunc(x.Locks, func(a, b namedLockRow) int { return cmp.Compare(b.Waiters, a.Waiters) })
	x.LockCount = len(x.Locks)
	x.Locks, _ = head(x.Locks, listedMax)
}

func (x *coordinationReader) addGroups(groups, elections []queue) {
	candidates := map[string][]kv.KeyValue{}
	for _, q := range elections {
		candidates[q.name] = q.rows
		x.hold(&q.rows[0], "leads "+q.name)
	}
	for _, q := range groups {
		row := groupRow{Name: q.name, MemberCount: len(q.rows)}
		for i := range q.rows {
			x.hold(&q.rows[i], "member of "+q.name)
			if i < membersMax {
				row.Members = append(row.Members, x.name(string(q.rows[i].Key)))
			}
		}
		if rows := candidates[q.name]; len(rows) > 0 {
			row.Leader = x.keys.userKey(rows[0].Value)
			row.Token = rows[0].CreateRevision
			row.Candidates = len(rows) - 1
		}
		x.Groups = append(x.Groups, row)
	}
	x.GroupCount = len(x.Groups)
	x.Groups, _ = head(x.Groups, listedMax)
}

// addLeases lists the leases by ID, so that the rows stay in place as the leases are renewed.
func (x *coordinationReader) addLeases(leases []kv.LeaseState) {
	slices.SortFunc(leases, func(a, b kv.LeaseState) int { return cmp.Compare(a.ID, b.ID) })
	x.LeaseCount = len(leases)
	leases, _ = head(leases, listedMax)
	for _, l := range leases {
		x.Leases = append(x.Leases, leaseRow{
			ID: leaseText(l.ID), TTL: millis(l.TTL), Left: millis(l.Left), Holds: x.holds[l.ID],
		})
	}
}
