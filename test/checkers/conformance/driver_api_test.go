package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// apiDriver uses kvd.api.v1 as docs/build/api.md describes, over gRPC or HTTP. Any call goes to any
// node.
type apiDriver struct {
	p *program
	// nodes has a connection to each node, and others has one with the other protocol.
	nodes, others []connection
	iterators     iterators
	sessions      map[int]*apipb.CommitRequest
}

type connection interface {
	grpc.ClientConnInterface
	io.Closer
}

func newAPIDrivers(p *program) (overHTTP, overGRPC driver) {
	var web, rpc []connection
	for _, address := range p.addresses {
		web, rpc = append(web, dialHTTP(p, address)), append(rpc, dialGRPC(p, address))
	}
	return &apiDriver{p, web, rpc, iterators{}, map[int]*apipb.CommitRequest{}}, &apiDriver{p, rpc, web, iterators{}, map[int]*apipb.CommitRequest{}}
}

func (d *apiDriver) close() {
	d.iterators.close()
	for _, n := range d.nodes {
		_ = n.Close()
	}
}

func (d *apiDriver) node(c call) connection { return d.nodes[c.Spelling%len(d.nodes)] }

func (d *apiDriver) do(c call) result {
	if c.Resend {
		c.Resend = false
		if lost := d.do(c); lost.Err != ok {
			return lost
		}
		c.Spelling++
	}
	ctx := context.WithValue(d.p.ctx, callKey{}, c)
	if c.GiveUp {
		defer d.p.freeze()()
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, giveUpAfter)
		defer cancel()
	}
	r, err := d.call(ctx, apipb.NewKeysClient(d.node(c)), c)
	if err != nil {
		r = result{Err: apiKind(err), Message: err.Error(), Rows: r.Rows}
	}
	return r
}

func apiKind(err error) string {
	if r, is := errors.AsType[refusal](err); is {
		return r.Kind
	}
	for _, detail := range status.Convert(err).Details() {
		if e, is := detail.(*kvpb.Error); is {
			return strings.ToLower(strings.TrimPrefix(e.NamedKind.String(), "ERROR_KIND_"))
		}
	}
	if code := status.Code(err); code == codes.PermissionDenied || code == codes.InvalidArgument {
		return "status_without_details"
	}
	return "ambiguous" // a lost response
}

func stamped(a *apipb.CommitResponse, err error) (result, error) {
	r := result{Stamp: a.GetTimestamp()}
	for _, k := range a.GetAppended().GetKeys() {
		r.Appended = append(r.Appended, data(k.Key))
	}
	return r, err
}

func (d *apiDriver) call(ctx context.Context, keys apipb.KeysClient, c call) (r result, _ error) {
	switch tx := d.sessions[c.Session]; c.Op {
	case "get":
		return d.get(ctx, keys, c)
	case "scan", "list", "history":
		return d.iterators.open(c, func(yield func(row, error) bool) { d.pages(ctx, c, yield) })
	case "count":
		a, err := keys.Count(ctx, &apipb.CountRequest{Keyspace: unlessZero(c.Keyspace), Prefix: []byte(c.Prefix), Start: []byte(c.Start), End: []byte(c.End), At: c.At})
		return result{Number: a.GetCount()}, err
	case "put", "delete", "add", "delete_range", "check", "append":
		if tx == nil {
			return writeOnce(ctx, d.node(c), c)
		}
		w := writeMessage(c)
		w.Keyspace, tx.Writes = unlessZero(c.Keyspace), append(tx.Writes, w)
	case "renew":
		return stamped(keys.RenewTTL(ctx, &apipb.RenewTTLRequest{Keyspace: unlessZero(c.Keyspace), Key: []byte(c.Key), Ttl: durationpb.New(c.duration())}))
	case "ttl":
		a, err := keys.GetTTL(ctx, &apipb.GetTTLRequest{Keyspace: unlessZero(c.Keyspace), Key: []byte(c.Key)})
		return result{Number: a.GetExpiresAt().AsTime().UnixMilli(), Left: a.GetLeft().AsDuration().Milliseconds()}, err
	case "estimate_size", "delete_in_batches":
		return d.ranges(ctx, c)
	case "create_keyspace", "keyspaces":
		return catalogAPI(ctx, apipb.NewKeyspacesClient(d.node(c)), c)
	case "watch":
		return d.iterators.open(c, func(yield func(row, error) bool) { watchAPI(ctx, keys, c, yield) })
	case "next":
		return d.iterators.take(c)
	case "abandon":
		d.iterators[c.Handle].stop()
	case "begin":
		d.sessions[c.Session] = &apipb.CommitRequest{Keyspace: unlessZero(c.Keyspace), Priority: int64(c.Priority)}
	case "snapshot":
		d.sessions[c.Session] = &apipb.CommitRequest{}
		return d.get(ctx, keys, c)
	case "commit":
		tx.IdempotencyKey = unlessZero(c.Idempotency)
		return stamped(keys.Commit(ctx, tx))
	case "end":
		delete(d.sessions, c.Session)
	case "outcome":
		q := &apipb.OutcomeRequest{Of: &apipb.OutcomeRequest_IdempotencyKey{IdempotencyKey: c.Idempotency}}
		if c.Token != "" {
			q.Of = &apipb.OutcomeRequest_CommitToken{CommitToken: c.Token}
		}
		a, err := keys.Outcome(ctx, q)
		return result{Committed: a.GetCommitted(), Stamp: a.GetTimestamp()}, err
	default:
		return coordinate(ctx, d.node(c), c)
	}
	return r, nil
}

// state returns the timestamp at which a call reads, and the ID of its keyspace if its session has
// read that before.
func (d *apiDriver) state(c call) (at uint64, id uint32) {
	tx := d.sessions[c.Session]
	if i := slices.IndexFunc(tx.GetKeyspaces(), func(k *apipb.Keyspace) bool { return k.Name == c.Keyspace }); i >= 0 {
		id = tx.Keyspaces[i].Id
	}
	return max(c.At, tx.GetReadTimestamp()), id
}

// note adds the state of a successful read to its session, if it has one.
func (d *apiDriver) note(c call, at uint64, keyspaces []*apipb.Keyspace) {
	if tx := d.sessions[c.Session]; tx != nil && at != 0 {
		tx.ReadTimestamp, tx.Keyspaces = at, append(tx.Keyspaces, keyspaces...)
	}
}

// unlessZero leaves an optional field unset if a call has no value for it.
func unlessZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}

func pairRow(p *apipb.Pair) row {
	return row{Key: data(p.Key), Value: data(p.Value), Version: p.Version, Expires: p.ExpiresAt.AsTime().UnixMilli()}
}

func (d *apiDriver) get(ctx context.Context, keys apipb.KeysClient, c call) (r result, _ error) {
	tx := d.sessions[c.Session]
	if tx == nil && len(c.Keys) == 1 {
		a, err := keys.Get(ctx, &apipb.GetRequest{Keyspace: unlessZero(c.Keyspace), Key: []byte(c.Keys[0]), At: c.At, WithExpiry: c.Expiry})
		if a.GetFound() {
			r.Rows = []row{pairRow(a.Pair)}
		}
		return r, err
	}
	q := &apipb.ReadRequest{Keyspace: unlessZero(c.Keyspace), ForUpdate: c.ForUpdate, Priority: tx.GetPriority(), WithExpiry: c.Expiry}
	at, id := d.state(c)
	q.At, q.KeyspaceId = at, unlessZero(id)
	for _, key := range c.Keys {
		q.Keys = append(q.Keys, &apipb.Key{Keyspace: unlessZero(c.Keyspace), Key: []byte(key)})
	}
	a, err := keys.Read(ctx, q)
	if c.ForUpdate {
		tx.RetryToken = a.GetRetryToken()
	}
	for _, p := range a.GetPairs() {
		if p.Version != 0 {
			r.Rows = append(r.Rows, pairRow(p))
		}
	}
	if d.note(c, a.GetReadTimestamp(), a.GetKeyspaces()); err == nil && tx != nil && !c.Peek {
		tx.Reads = append(tx.Reads, q.Keys...)
	}
	return r, err
}

// pages yields the rows of all pages. Each page token goes to another node, and many to the other
// protocol. In a transaction, the range up to the last row counts as read.
func (d *apiDriver) pages(ctx context.Context, c call, yield func(row, error) bool) {
	all, read := slices.Concat(d.nodes, d.others), rangeMessage(c)
	at, id := d.state(c)
	for n, token, taken := c.Spelling%len(d.nodes), "", 0; ; n++ {
		rows, next, err := d.page(ctx, apipb.NewKeysClient(all[n%len(all)]), c, at, id, token)
		if err != nil {
			yield(row{}, err)
			return
		}
		if tx := d.sessions[c.Session]; tx != nil && !c.Peek && token == "" {
			read.Keyspace, tx.Ranges = unlessZero(c.Keyspace), append(tx.Ranges, read)
		}
		for _, r := range rows {
			if c.Reverse {
				read.Start = []byte(r.Key)
			} else {
				read.End = []byte(r.Key + "\x00")
			}
			if taken++; !yield(r, nil) || taken == c.Limit {
				return
			}
		}
		if token = next; token == "" {
			read.Start, read.End = []byte(c.Start), []byte(c.End)
			return
		}
	}
}

func (d *apiDriver) page(ctx context.Context, keys apipb.KeysClient, c call, at uint64, id uint32, token string) (rows []row, next string, _ error) {
	size := uint32(c.Spelling >> 6)
	switch c.Op {
	case "history":
		a, err := keys.History(ctx, &apipb.HistoryRequest{Keyspace: unlessZero(c.Keyspace), Key: []byte(c.Key), At: at, Limit: size, PageToken: token})
		for _, v := range a.GetVersions() {
			rows = append(rows, row{Value: data(v.Value), Version: v.Version, Deleted: v.Deleted})
		}
		return rows, a.GetNextPageToken(), err
	case "list":
		a, err := keys.List(ctx, &apipb.ListRequest{
			Keyspace: unlessZero(c.Keyspace), Prefix: []byte(c.Prefix), At: at, Reverse: c.Reverse, KeysOnly: c.KeysOnly, Limit: size, PageToken: token,
		})
		for _, e := range a.GetEntries() {
			rows = append(rows, row{Key: data(e.Key), Value: data(e.Value), Version: e.Version, IsPrefix: e.IsPrefix})
		}
		return rows, a.GetNextPageToken(), err
	}
	a, err := keys.Scan(ctx, &apipb.ScanRequest{
		Keyspace: unlessZero(c.Keyspace), KeyspaceId: unlessZero(id), Prefix: []byte(c.Prefix), Start: []byte(c.Start), End: []byte(c.End),
		At: at, Reverse: c.Reverse, KeysOnly: c.KeysOnly, Limit: size, PageToken: token, WithExpiry: c.Expiry,
	})
	for _, p := range a.GetPairs() {
		rows = append(rows, pairRow(p))
	}
	d.note(c, a.GetReadTimestamp(), a.GetKeyspaces())
	return rows, a.GetNextPageToken(), err
}

func rangeMessage(c call) *apipb.Range {
	given := func(d data) []byte { return append([]byte(nil), d...) }
	r := &apipb.Range{Prefix: given(c.Prefix), Start: given(c.Start), End: given(c.End)}
	if c.Op == "delete_range" && c.Prefix+c.Start+c.End == "" {
		r.All = new(true)
	}
	return r
}

// bound returns nil for the integers that stand for no bound.
func bound(n int64) *int64 {
	if n == math.MinInt64 || n == math.MaxInt64 {
		return nil
	}
	return &n
}

func catalogAPI(ctx context.Context, node apipb.KeyspacesClient, c call) (r result, err error) {
	if c.Op == "create_keyspace" {
		q := &apipb.CreateKeyspaceRequest{Name: c.Name, Scheme: new("hash"), Buckets: uint32(c.Buckets)}
		if c.Buckets == 0 {
			q.Scheme, q.SplitAt = nil, []*apipb.Boundary{{Key: []byte(c.Key)}}
		}
		_, err = node.CreateKeyspace(ctx, q)
		return r, err
	}
	a, err := node.ListKeyspaces(ctx, &apipb.ListKeyspacesRequest{})
	for _, k := range a.GetKeyspaces() {
		r.Rows = append(r.Rows, row{Key: data(k.Name), Value: data(k.Scheme), Version: uint64(k.Id)})
	}
	return r, err
}

func writeMessage(c call) *apipb.Write {
	w := &apipb.Write{Key: []byte(c.Key), Lease: unlessZero(c.Lease), KeepTtl: c.Keep, NoTtl: c.NoTTL, Expect: map[string]*apipb.Expect{
		"absent":  {Is: &apipb.Expect_Exists{}},
		"exists":  {Is: &apipb.Expect_Exists{Exists: true}},
		"version": {Is: &apipb.Expect_Version{Version: c.IfVersion}},
		"value":   {Is: &apipb.Expect_Value{Value: []byte(c.IfValue)}},
		"between": {Is: &apipb.Expect_Between{Between: &apipb.Bounds{AtLeast: bound(c.Min), AtMost: bound(c.Max)}}},
	}[c.If]}
	if c.TTL != 0 {
		w.Ttl = durationpb.New(c.duration())
	}
	switch c.Op {
	case "put":
		w.Op = &apipb.Write_Value{Value: []byte(c.Value)}
	case "delete":
		w.Op = &apipb.Write_Delete{Delete: true}
	case "add":
		w.Op = &apipb.Write_Add{Add: c.Delta}
	case "append":
		w.Key, w.Op = nil, &apipb.Write_Append{Append: &apipb.Append{Prefix: w.Key, Value: []byte(c.Value)}}
	case "delete_range":
		w.Op = &apipb.Write_DeleteRange{DeleteRange: rangeMessage(c)}
	}
	return w
}

// writeOnce makes a single write with its own call, or as a commit.
func writeOnce(ctx context.Context, node connection, c call) (result, error) {
	keys := apipb.NewKeysClient(node)
	switch w := writeMessage(c); {
	case c.If == "between":
		a, err := apipb.NewCountersClient(node).AddIf(ctx, &apipb.AddIfRequest{
			Keyspace: unlessZero(c.Keyspace), Key: w.Key, Delta: &c.Delta, Ttl: w.Ttl, KeepTtl: c.Keep, NoTtl: c.NoTTL, IdempotencyKey: unlessZero(c.Idempotency), AtLeast: bound(c.Min), AtMost: bound(c.Max),
		})
		return result{Number: a.GetSum(), Stamp: a.GetTimestamp()}, err
	case c.Op == "add":
		a, err := keys.Add(ctx, &apipb.AddRequest{Keyspace: unlessZero(c.Keyspace), Key: w.Key, Delta: &c.Delta, Ttl: w.Ttl, KeepTtl: c.Keep, NoTtl: c.NoTTL, IdempotencyKey: unlessZero(c.Idempotency)})
		return result{Number: a.GetSum(), Stamp: a.GetTimestamp()}, err
	case c.spelled(0) || c.If == "value": // HTTP has no header for this condition
		return stamped(keys.Commit(ctx, &apipb.CommitRequest{Keyspace: unlessZero(c.Keyspace), Writes: []*apipb.Write{w}, IdempotencyKey: unlessZero(c.Idempotency)}))
	case c.Op == "put":
		return stamped(keys.Put(ctx, &apipb.PutRequest{
			Keyspace: unlessZero(c.Keyspace), Key: w.Key, Value: w.GetValue(), Expect: w.Expect, Ttl: w.Ttl, Lease: unlessZero(c.Lease), KeepTtl: c.Keep, IdempotencyKey: unlessZero(c.Idempotency),
		}))
	case c.Op == "delete":
		return stamped(keys.Delete(ctx, &apipb.DeleteRequest{Keyspace: unlessZero(c.Keyspace), Key: w.Key, Expect: w.Expect, IdempotencyKey: unlessZero(c.Idempotency)}))
	}
	r := rangeMessage(c)
	return stamped(keys.DeleteRange(ctx, &apipb.DeleteRangeRequest{
		Keyspace: unlessZero(c.Keyspace), Prefix: r.Prefix, Start: r.Start, End: r.End, All: r.GetAll(), IdempotencyKey: unlessZero(c.Idempotency),
	}))
}

func watchAPI(ctx context.Context, keys apipb.KeysClient, c call, yield func(row, error) bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q := &apipb.WatchRequest{Keyspace: unlessZero(c.Keyspace), Prefix: []byte(c.Prefix), Prev: true, Batch: c.Batch}
	switch {
	case c.Token != "":
		q.From = &apipb.WatchRequest_ResumeToken{ResumeToken: c.Token}
	case c.At != 0:
		q.From = &apipb.WatchRequest_After{After: c.At}
	case c.Initial:
		q.From = &apipb.WatchRequest_Initial{Initial: true}
	}
	stream, err := keys.Watch(ctx, q)
	for err == nil {
		var a *apipb.WatchResponse
		a, err = stream.Recv()
		for _, e := range a.GetEvents() {
			r := row{Key: data(e.Key), Value: data(e.Value), Version: e.Version, Deleted: e.Deleted, Expired: e.GetExpired(), HasPrev: e.Prev != nil, Prev: data(e.Prev.GetValue())}
			if !yield(r, nil) {
				return
			}
		}
		if a.GetResumeToken() != "" && !yield(row{Token: a.GetResumeToken()}, nil) {
			return
		}
	}
	yield(row{}, err)
}

func coordinate(ctx context.Context, node connection, c call) (r result, err error) {
	leases, locks, groups := apipb.NewLeasesClient(node), apipb.NewLocksClient(node), apipb.NewGroupsClient(node)
	member := fmt.Sprint(c.Handle)
	switch c.Op {
	case "grant", "acquire":
		l, err := leases.GrantLease(ctx, &apipb.GrantLeaseRequest{Ttl: durationpb.New(c.duration())})
		if err != nil || c.Op == "grant" {
			return result{Lease: l.GetId()}, err
		}
		var turn *apipb.Turn
		if !c.Election {
			turn, err = locks.Lock(ctx, &apipb.LockRequest{Name: c.Name, Lease: l.Id, Wait: durationpb.New(0)})
		} else if _, err = groups.Join(ctx, &apipb.MemberRequest{Group: c.Name, Name: member, Lease: l.Id}); err == nil {
			turn, err = groups.Elect(ctx, &apipb.ElectRequest{Group: c.Name, Name: member, Lease: l.Id, Wait: durationpb.New(0)})
		}
		if err == nil && !turn.Acquired {
			err = refusal{Kind: "locked"}
		}
		return result{Lease: l.Id, Number: int64(turn.GetToken())}, err
	case "revoke":
		_, err = leases.RevokeLease(ctx, &apipb.LeaseRequest{Id: c.Lease})
		return r, err
	case "release":
		var done *apipb.Done
		if c.Election {
			done, err = groups.Resign(ctx, &apipb.ResignRequest{Group: c.Name, Name: member, Lease: c.Lease, Token: unlessZero(c.Fence)})
		} else {
			done, err = locks.Unlock(ctx, &apipb.UnlockRequest{Name: c.Name, Lease: c.Lease, Token: unlessZero(c.Fence)})
		}
		if err == nil && !done.GetHeld() {
			err = refusal{Kind: "no_lease"}
		}
		return r, err
	case "holder":
		if c.Election {
			a, err := groups.Leader(ctx, &apipb.GroupRequest{Group: c.Name})
			return result{Number: int64(a.GetLeader().GetEpoch())}, err
		}
		a, err := locks.GetLock(ctx, &apipb.GetLockRequest{Name: c.Name})
		return result{Number: int64(a.GetToken()), Lease: a.GetLease()}, err
	case "fence":
		f := &apipb.Fence{Key: []byte(c.Key), Token: c.Fence}
		if c.Handle != 0 {
			if f.Owner = (&apipb.Fence_Lock{Lock: c.Name}); c.Election {
				f.Owner = &apipb.Fence_LeaderOf{LeaderOf: c.Name}
			}
		}
		return stamped(apipb.NewKeysClient(node).Commit(ctx, &apipb.CommitRequest{Keyspace: unlessZero(c.Keyspace), Fences: []*apipb.Fence{f}}))
	}
	panic("unknown call " + c.Op)
}
