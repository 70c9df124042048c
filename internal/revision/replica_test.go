package revision

import (
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (w *world) fromReplica(q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	t, bad := FromReplica(q, w.desc)
	if bad != nil {
		return nil, bad
	}
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	t.Partition = testPartition
	result := t.Look.Execute(t, r)
	if result.Err != nil {
		return nil, result.Err
	}
	return result.Response.Revisioned, nil
}

func TestReplicaAgreesWithLeader(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(&kv.RevisionedRequest{State: &kv.StateQuery{Announce: &kv.Endpoint{Node: 2, URL: "http://two"}}})
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 7, TTL: time.Minute}}})
	for _, v := range []string{"1", "2", "3", "4"} {
		w.ok(then(put("a", v)))
	}
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	w.settle()
	read := func(at kv.Revision) *kv.RevisionedRequest {
		return then(kv.Operation{Range: &kv.Range{Keys: prefix(""), Revision: at}})
	}
	changes := func(after kv.Revision) *kv.RevisionedRequest {
		return &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: after}}
	}
	for name, q := range map[string]*kv.RevisionedRequest{
		"a read": read(0), "a read of the past": read(4), "a compacted read": read(2), "a future read": read(9),
		"changes": changes(2), "no changes": changes(5), "future changes": changes(9), "compacted changes": changes(1),
		"the leases": {Lease: &kv.LeaseRequest{List: true}}, "the state": {State: &kv.StateQuery{}},
	} {
		want, wantErr := w.do(q)
		got, err := w.fromReplica(q)
		if err != nil || wantErr != nil {
			if err == nil || wantErr == nil || err.Kind != wantErr.Kind {
				t.Errorf("%s: %v, want %v", name, err, wantErr)
			}
			continue
		}
		if want.State != nil {
			want.State.Leader = 0
		}
		if q.Lease != nil {
			want.Compacted = 3
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
	for _, q := range []*kv.RevisionedRequest{
		then(put("a", "")), {State: &kv.StateQuery{Pause: true}}, {Lease: &kv.LeaseRequest{Revoke: 7}}, {Compact: &kv.Compact{Revision: 4}},
	} {
		if _, err := w.fromReplica(q); err == nil || err.Kind != kv.Invalid {
			t.Errorf("the write %+v ended with %v", q, err)
		}
	}
}

func TestReplicaServesNoPartOfAnImport(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(&kv.RevisionedRequest{Import: &kv.Import{First: true}})
	w.settle()
	keys := &kv.Range{Keys: prefix("")}
	for name, q := range map[string]*kv.RevisionedRequest{"a range": {Range: keys}, "a digest": {Digest: &kv.RevisionDigest{}}, "a transaction": then(kv.Operation{Range: keys})} {
		if a, err := w.fromReplica(q); err == nil || err.Kind != kv.Unavailable {
			t.Errorf("%s: got %+v, %v", name, a, err)
		}
	}
}
