package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

const (
	// coordinationBytesMax limits the keys and values that are read of each kind: locks, members and
	// candidates.
	coordinationBytesMax = 1 << 20
	membersMax           = 20 // members, candidates or waiters named per group or lock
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

	holds map[kv.LeaseID][]string
}

type leaseRow struct {
	ID    string   `json:"id"` // as kvcli prints it
	TTL   float64  `json:"ttl"`
	Left  float64  `json:"left"`
	Holds []string `json:"holds"` // its first locks, memberships and leaderships
}

type namedLockRow struct {
	Name        string         `json:"name"`
	Holder      contenderRow   `json:"holder"`
	Token       kv.Revision    `json:"token,string"`
	Waiters     []contenderRow `json:"waiters"` // the first ones, in the order in which they get the lock
	WaiterCount int            `json:"waiterCount"`
}

type contenderRow struct {
	Lease    string         `json:"lease"`
	Reported queues.Process `json:"reported"` // its texts are quoted where needed
}

type groupRow struct {
	Name           string      `json:"name"`
	Members        []string    `json:"members"`
	MemberCount    int         `json:"memberCount"`
	Leader         string      `json:"leader"`
	Token          kv.Revision `json:"token,string"` // 0 if there is no leader
	Candidates     []string    `json:"candidates"`   // the first members that wait for the leadership, in order
	CandidateCount int         `json:"candidateCount"`
}

func (c *Console) coordination(r queues.Router) *coordination {
	return c.coordinations.get(snapshotFresh, func(*coordination) *coordination {
		ctx, cancel := context.WithTimeout(context.Background(), dataTimeout)
		defer cancel()
		x := &coordination{holds: map[kv.LeaseID][]string{}}
		switch err := x.read(ctx, r); {
		case err == nil:
			return x
		case err.Kind == kv.NotFound: // the first lease creates the keyspace
			return &coordination{}
		default:
			return &coordination{Trouble: describeFailure(err)}
		}
	})
}

func (x *coordination) read(ctx context.Context, router queues.Router) *kv.Error {
	r, err := queues.Open(ctx, router)
	if err != nil {
		return err
	}
	r.BytesMax = coordinationBytesMax
	read := map[queues.Kind][]queues.Queue{}
	for _, kind := range []queues.Kind{queues.Locks, queues.Groups, queues.Elections} {
		read[kind], err = r.Read(ctx, kind, "")
		if err != nil {
			return err
		}
	}
	x.Partial = r.Partial
	x.addLocks(read[queues.Locks])
	x.addGroups(read[queues.Groups], read[queues.Elections])
	a, err := router.Revisioned(ctx, r.Keyspace, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	if err == nil {
		x.addLeases(a.Revisioned.Leases)
	}
	return err
}

func leaseText(id kv.LeaseID) string { return strconv.FormatUint(uint64(id), 16) }

func (x *coordination) hold(e queues.Entry, what string) {
	if len(x.holds[e.Lease]) < locksMax {
		x.holds[e.Lease] = append(x.holds[e.Lease], what)
	}
}

func newContenderRow(e queues.Entry) contenderRow {
	p := e.Process()
	for _, text := range []*string{&p.User, &p.Host, &p.Program} {
		*text = printName(*text)
	}
	return contenderRow{leaseText(e.Lease), p}
}

// addLocks lists the locks, those with the most waiters first.
func (x *coordination) addLocks(locks []queues.Queue) {
	slices.SortStableFunc(locks, func(a, b queues.Queue) int { return cmp.Compare(len(b.Entries), len(a.Entries)) })
	x.LockCount = len(locks)
	for _, q := range locks {
		name, holder, waiters := printName(q.Name), q.Entries[0], q.Entries[1:]
		x.hold(holder, "holds lock "+name)
		for _, e := range waiters {
			x.hold(e, "waits for lock "+name)
		}
		if len(x.Locks) == listedMax {
			continue
		}
		row := namedLockRow{Name: name, Holder: newContenderRow(holder), Token: holder.Token, WaiterCount: len(waiters)}
		waiters, _ = head(waiters, membersMax)
		for _, e := range waiters {
			row.Waiters = append(row.Waiters, newContenderRow(e))
		}
		x.Locks = append(x.Locks, row)
	}
}

func (x *coordination) addGroups(groups, elections []queues.Queue) {
	candidates := map[string][]queues.Entry{}
	for _, q := range elections {
		candidates[q.Name] = q.Entries
		x.hold(q.Entries[0], "leads "+printName(q.Name))
	}
	for _, q := range groups {
		row := groupRow{Name: printName(q.Name), MemberCount: len(q.Entries)}
		for i, e := range q.Entries {
			x.hold(e, "member of "+row.Name)
			if i < membersMax {
				row.Members = append(row.Members, printName(e.Name))
			}
		}
		if entries := candidates[q.Name]; len(entries) > 0 {
			row.Leader = printName(string(entries[0].Value))
			row.Token = entries[0].Token
			row.CandidateCount = len(entries) - 1
			waiting, _ := head(entries[1:], membersMax)
			for _, e := range waiting {
				row.Candidates = append(row.Candidates, printName(string(e.Value)))
			}
		}
		x.Groups = append(x.Groups, row)
	}
	x.GroupCount = len(x.Groups)
	x.Groups, _ = head(x.Groups, listedMax)
}

// addLeases lists the leases by ID, so that the rows stay in place as the leases are renewed.
func (x *coordination) addLeases(leases []kv.LeaseState) {
	slices.SortFunc(leases, func(a, b kv.LeaseState) int { return cmp.Compare(a.ID, b.ID) })
	x.LeaseCount = len(leases)
	leases, _ = head(leases, listedMax)
	for _, l := range leases {
		x.Leases = append(x.Leases, leaseRow{
			ID: leaseText(l.ID), TTL: millis(l.TTL), Left: millis(l.Left), Holds: x.holds[l.ID],
		})
	}
}
