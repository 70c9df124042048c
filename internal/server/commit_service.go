package server

import (
	"context"

	"google.golang.org/protobuf/protoadapt"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Put sets a key.
func (svc *kvService) Put(ctx context.Context, m *kvpb.PutRequest) (*kvpb.CommitResponse, error) {
	return svc.commitOne(ctx, m.GetKeyspace(), m.GetName(), m.GetKey(), kv.Write{Kind: kv.WritePut, Value: m.GetValue()})
}

// Delete removes a key.
func (svc *kvService) Delete(ctx context.Context, m *kvpb.DeleteRequest) (*kvpb.CommitResponse, error) {
	return svc.commitOne(ctx, m.GetKeyspace(), m.GetName(), m.GetKey(), kv.Write{Kind: kv.WriteDelete})
}

// Add adds a delta to the decimal integer stored at a key.
func (svc *kvService) Add(ctx context.Context, m *kvpb.AddRequest) (*kvpb.CommitResponse, error) {
	return svc.commitOne(ctx, m.GetKeyspace(), m.GetName(), m.GetKey(), kv.Write{Kind: kv.WriteAdd, Delta: m.GetDelta()})
}

// CompareAndSet sets a key if the expectation holds.
func (svc *kvService) CompareAndSet(ctx context.Context, m *kvpb.CompareAndSetRequest) (*kvpb.CommitResponse, error) {
	e, err := expectOf(m.GetExpect())
	if err == nil && e.Kind == kv.ExpectNothing {
		err = kv.Errorf(kv.Invalid, "a compare-and-set must specify an expectation: set expect to absent, a version or a value")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return svc.commitOne(ctx, m.GetKeyspace(), m.GetName(), m.GetKey(), kv.Write{Kind: kv.WritePut, Value: m.GetValue(), Expect: e})
}

func expectOf(m *kvpb.Expectation) (kv.Expect, *kv.Error) {
	switch is := m.GetIs().(type) {
	case nil:
		if m != nil {
			return kv.Expect{}, kv.Errorf(kv.Invalid, "the expectation is empty: set expect to absent, a version or a value")
		}
		return kv.Expect{}, nil
	case *kvpb.Expectation_Absent:
		if is.Absent {
			return kv.Expect{Kind: kv.ExpectAbsent}, nil
		}
	case *kvpb.Expectation_Version:
		return kv.Expect{Kind: kv.ExpectVersion, Version: kv.Timestamp(is.Version)}, nil
	case *kvpb.Expectation_Value:
		return kv.Expect{Kind: kv.ExpectValue, Value: is.Value}, nil
	}
	return kv.Expect{}, kv.Errorf(kv.Invalid, "expect.absent must be true if it is set: to require that the key exists, expect a version or a value")
}

// commitOne commits a single write.
func (svc *kvService) commitOne(ctx context.Context, keyspace string, name *kvpb.CommitName, key []byte, w kv.Write) (*kvpb.CommitResponse, error) {
	ks, err := svc.keyspace(ctx, keyspace, key)
	if err != nil {
		return nil, wire.Status(err)
	}
	w.Key = ks.FullKey(key)
	return svc.commit(ctx, []kv.Keyspace{ks}, w.Key, name, &kv.Commit{Writes: []kv.Write{w}})
}

// Commit commits a transaction.
func (svc *kvService) Commit(ctx context.Context, m *kvpb.CommitRequest) (*kvpb.CommitResponse, error) {
	c := &kv.Commit{Start: kv.Timestamp(m.GetReadTimestamp())}
	var spans totals
	ks, err := svc.body(ctx, m, c.Start, &spans, &c.Reads, &c.Spans, &c.Writes)
	if err == nil {
		err = ageOf(m.GetAge(), &c.Age)
	}
	spaces := []kv.Keyspace{ks}
	for _, pm := range m.GetParts() {
		if err != nil {
			break
		}
		p := kv.Part{Partition: kv.PartitionID(pm.GetPartition()), Generation: kv.Generation(pm.GetGeneration())}
		ks, err = svc.body(ctx, pm, c.Start, &spans, &p.Reads, &p.Spans, &p.Writes)
		c.Parts, spaces = append(c.Parts, p), append(spaces, ks)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	var anchor kv.Key
	switch {
	case len(c.Writes) > 0:
		anchor = c.Writes[0].Key
	case len(c.Parts) > 0:
		return nil, wire.Status(kv.Errorf(kv.Invalid, "a commit with parts must have at least one write outside the parts: the partition of that write decides the outcome"))
	case len(c.Reads)+len(c.Spans) > 0:
		anchor = router.FirstRead(c)
	default:
		return nil, wire.Status(kv.Errorf(kv.Invalid, "a commit must contain at least one read or write"))
	}
	return svc.commit(ctx, spaces, anchor, m.GetName(), c)
}

// bodyMessage is the common part of CommitRequest and CommitPart: a set of reads and writes.
type bodyMessage interface {
	pinnedMessage
	GetReads() [][]byte
	GetRanges() []*kvpb.KeyRange
	GetWrites() []*kvpb.Write
}

func (svc *kvService) body(ctx context.Context, m bodyMessage, start kv.Timestamp, total *totals, reads *[]kv.ReadMark, spans *[]kv.Span, writes *[]kv.Write) (kv.Keyspace, *kv.Error) {
	ks, err := svc.pinnedKeyspace(ctx, m, m.GetReads()...)
	if err == nil && len(m.GetReads())+len(m.GetRanges()) > 0 {
		err = ks.CheckReadAt(start)
	}
	if err != nil {
		return ks, err
	}
	for _, k := range m.GetReads() {
		*reads = append(*reads, kv.ReadMark{Key: ks.FullKey(k)})
	}
	if err = addSpans(spans, total, ks, m.GetRanges()); err == nil {
		*writes, err = svc.writes(ks, m.GetWrites())
	}
	return ks, err
}

// ageOf parses a transaction's age, which may be empty.
func ageOf(b []byte, age *kv.Age) *kv.Error {
	if len(b) != 0 && len(b) != len(age) {
		return kv.Errorf(kv.Invalid, "the age of a commit (its priority in conflicts) must have %d bytes, got %d", len(age), len(b))
	}
	copy(age[:], b)
	return nil
}

// addSpans appends the spans of ranges to spans. In a hash keyspace, each range has a span in every
// bucket, so total stops a small request from expanding beyond the limits of a commit.
func addSpans(spans *[]kv.Span, total *totals, ks kv.Keyspace, ranges []*kvpb.KeyRange) *kv.Error {
	for _, r := range ranges {
		q := router.ScanQuery{Keyspace: ks, Start: r.GetStart(), End: r.GetEnd()}
		all := q.Spans()
		total.keys, total.bytes = total.keys+len(all), total.bytes+len(all)*(len(q.Start)+len(q.End))
		if err := total.check(); err != nil {
			return err
		}
		*spans = append(*spans, all...)
	}
	return nil
}

func (svc *kvService) writes(ks kv.Keyspace, ms []*kvpb.Write) ([]kv.Write, *kv.Error) {
	writes := make([]kv.Write, 0, len(ms))
	seen := make(map[string]bool, len(ms))
	for _, m := range ms {
		w, err := svc.write(ks, m)
		if err != nil {
			return nil, err
		}
		if seen[string(m.GetKey())] {
			return nil, kv.Errorf(kv.Invalid, "key %q is written twice", m.GetKey())
		}
		seen[string(m.GetKey())] = true
		writes = append(writes, w)
	}
	return writes, nil
}

func (svc *kvService) write(ks kv.Keyspace, m *kvpb.Write) (w kv.Write, err *kv.Error) {
	if err = checkUserKey(m.GetKey()); err != nil {
		return w, err
	}
	if w.Expect, err = expectOf(m.GetExpect()); err != nil {
		return w, err
	}
	w.Key = ks.FullKey(m.GetKey())
	switch op := m.GetOp().(type) {
	case *kvpb.Write_Put:
		w.Kind, w.Value = kv.WritePut, op.Put
	case *kvpb.Write_Delete:
		if !op.Delete {
			return w, kv.Errorf(kv.Invalid, "in the write of key %q, delete must be true if it is set", m.GetKey())
		}
		w.Kind = kv.WriteDelete
	case *kvpb.Write_Add:
		w.Kind, w.Delta = kv.WriteAdd, op.Add
	default:
		return w, kv.Errorf(kv.Invalid, "the write of key %q must specify put, delete or add", m.GetKey())
	}
	return w, nil
}

// commit runs a commit to completion, under the caller's CommitName or, if name is nil, under one
// that the router chooses. spaces are the keyspaces of its keys.
func (svc *kvService) commit(ctx context.Context, spaces []kv.Keyspace, anchor kv.Key, name *kvpb.CommitName, q *kv.Commit) (*kvpb.CommitResponse, error) {
	c := svc.server.router.NewCall()
	defer c.Release()
	c.Op = routing.Op{Key: anchor, Request: kv.Request{Commit: q}}
	wantsSums := len(q.Parts) == 0
	if len(q.Writes) > 0 && len(q.Writes)+len(q.Reads)+len(q.Spans)+len(q.Parts) > 1 {
		if err := joinParts(q); err != nil {
			return nil, wire.Status(userError(spaces, err))
		}
		c.Op.Split = true
	}
	if name != nil {
		if len(name.GetId()) != len(q.ID) {
			return nil, wire.Status(kv.Errorf(kv.Invalid, "the ID of a commit must have %d bytes, got %d", len(q.ID), len(name.GetId())))
		}
		copy(q.ID[:], name.GetId())
		q.Term, q.AsOf = kv.Term(name.GetTerm()), kv.Timestamp(name.GetAsOf())
		c.Op.Named, c.Op.Request.Partition = true, kv.PartitionID(name.GetPartition())
	}
	p, err := svc.permit(ctx, &c.Op.Request)
	switch {
	case err != nil && name != nil && len(q.Writes) > 0: // an earlier attempt may have committed
		return nil, wire.Status(access.Unsure(err), protoadapt.MessageV1Of(name))
	case err != nil:
		return nil, wire.Status(err)
	}
	if err := svc.checkName(ctx, spaces[0], name); err != nil {
		return nil, wire.Status(err)
	}
	a, err := p.review(svc.execute(p.client.Context(ctx), c, wantsSums))
	if err != nil {
		var details []protoadapt.MessageV1
		if m := nameMessage(c); m != nil && err.Kind == kv.Ambiguous {
			details = append(details, protoadapt.MessageV1Of(m))
		}
		return nil, wire.Status(userError(spaces, err), details...)
	}
	return &kvpb.CommitResponse{Timestamp: uint64(a.Timestamp), Name: nameMessage(c), Sums: a.Sums}, nil
}

// checkName rejects a name that was allocated in another keyspace, such as an earlier one of the
// same name, whose commits ks would report as aborted.
func (svc *kvService) checkName(ctx context.Context, ks kv.Keyspace, name *kvpb.CommitName) *kv.Error {
	r, p := svc.server.router, kv.PartitionID(name.GetPartition())
	if p == 0 || r.KeyspaceOf(p) == ks.ID {
		return nil
	}
	t, err := r.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: ks.Name}})
	if err != nil {
		return err
	}
	for _, k := range t.Topology.Keyspaces {
		if k.ID == ks.ID && k.FirstPartition != 0 && k.FirstPartition <= p { // p may have merged
			return nil
		}
	}
	// Partition IDs only grow, and the core may not have recorded the newest split yet.
	for _, x := range t.Topology.Partitions {
		if x.Descriptor.Keyspace == ks.ID && x.Descriptor.Partition <= p {
			return nil
		}
	}
	return kv.Errorf(kv.NotFound, "the commit's name does not belong to the current keyspace %q: if the keyspace was dropped, the outcome was dropped with it", ks.Name)
}

// execute sends the commit in c and, if wantsSums is set, collects the results of its adds.
func (svc *kvService) execute(ctx context.Context, c *router.ClientCall, wantsSums bool) (*kv.Response, *kv.Error) {
	q := c.Op.Request.Commit
	a, err := c.Do(ctx)
	if err != nil && err.Kind == kv.WrongPartition && len(q.Writes) == 0 {
		a, err = router.Validate(ctx, svc.server.router, *q)
	}
	if err == nil && wantsSums {
		a = &kv.Response{Timestamp: a.Timestamp, Sums: svc.sums(ctx, q.Writes, a)}
	}
	return a, err
}

func userError(spaces []kv.Keyspace, err *kv.Error) *kv.Error {
	for _, ks := range spaces {
		if u := ks.UserError(err); u != err {
			return u
		}
	}
	return err
}

func nameMessage(c *router.ClientCall) *kvpb.CommitName {
	m, anchor := c.Named()
	if m == nil {
		return nil
	}
	return &kvpb.CommitName{Id: m.ID[:], Term: uint64(m.Term), AsOf: uint64(m.AsOf), Partition: uint64(anchor)}
}

// NameCommit allocates a CommitName for a commit whose first write is the given key.
func (svc *kvService) NameCommit(ctx context.Context, m *kvpb.NameCommitRequest) (*kvpb.CommitName, error) {
	ks, err := svc.keyspace(ctx, m.GetKeyspace(), m.GetKey())
	if err != nil {
		return nil, wire.Status(err)
	}
	anchor := ks.FullKey(m.GetKey())
	if _, err := svc.permit(ctx, &kv.Request{Outcome: &kv.OutcomeOf{Anchor: anchor}}); err != nil {
		return nil, wire.Status(err)
	}
	location, err := svc.server.router.Locate(ctx, anchor)
	if err != nil {
		return nil, wire.Status(err)
	}
	id := svc.server.router.NewID()
	return &kvpb.CommitName{
		Id: id[:], Term: uint64(location.Term), AsOf: uint64(svc.server.backend.Observed()), Partition: uint64(location.Descriptor.Partition),
	}, nil
}

// Outcome returns the outcome of the commit with the given CommitName.
func (svc *kvService) Outcome(ctx context.Context, m *kvpb.OutcomeRequest) (*kvpb.OutcomeResponse, error) {
	ks, err := svc.keyspace(ctx, m.GetKeyspace(), m.GetKey())
	if err != nil {
		return nil, wire.Status(err)
	}
	name, anchor := m.GetName(), ks.FullKey(m.GetKey())
	q := &kv.OutcomeOf{Term: kv.Term(name.GetTerm()), AsOf: kv.Timestamp(name.GetAsOf()), Anchor: anchor}
	if len(name.GetId()) != len(q.ID) {
		return nil, wire.Status(kv.Errorf(kv.Invalid, "the ID of a commit must have %d bytes, got %d", len(q.ID), len(name.GetId())))
	}
	copy(q.ID[:], name.GetId())
	c := svc.server.router.NewCall()
	defer c.Release()
	c.Op = routing.Op{Key: anchor, Request: kv.Request{Partition: kv.PartitionID(name.GetPartition()), Outcome: q}}
	p, err := svc.permit(ctx, &c.Op.Request)
	if err == nil {
		err = svc.checkName(ctx, ks, name)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	a, err := p.review(c.Do(p.client.Context(ctx)))
	if err != nil {
		return nil, wire.Status(err)
	}
	return &kvpb.OutcomeResponse{Outcome: kvpb.OutcomeResponse_Outcome(a.Outcome), Timestamp: uint64(a.Timestamp)}, nil
}
