package core

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// dropHeldUp drops a new keyspace, of whose two partitions one does not drain.
func (f *fakeCluster) dropHeldUp(name string) (kv.Keyspace, *fakePart) {
	f.create(name, 2)
	k, _ := f.m.Keyspace(name)
	held := f.parts[f.m.state.idsOf(k)[1]]
	held.unresolved = true
	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: name}}))
	return k, held
}

// wantReported fails unless the status has exactly one problem, with the given text, or none for
// "".
func (f *fakeCluster) wantReported(text string) {
	f.t.Helper()
	got := f.m.status().Unhealthy
	if text == "" && len(got) > 0 || text != "" && (len(got) != 1 || !strings.Contains(got[0], text)) {
		f.t.Errorf("the status says %q, want %q", got, text)
	}
}

// reportUnresolved has the default keyspace's partition report, and returns the core's response.
func (f *fakeCluster) reportUnresolved(u kv.Unresolved) *kv.Settlement {
	u.Partition, f.orders = kv.SystemPartition+1, nil
	f.m.TransactionReport(1, &TransactionReport{Unresolved: []kv.Unresolved{u}})
	orders := f.orders
	f.commit()
	if len(orders) == 0 {
		return nil
	}
	return orders[0].order.Settle
}

func TestDropWaitsUntilAllPartitionsHaveDrained(t *testing.T) {
	f := newest(t, 3, Options{})
	k, held := f.dropHeldUp("shop")
	f.create("shop", 1)
	f.elect()
	f.run(unresolvedMax + 5*time.Second)
	f.wantReported(`the drop of keyspace "shop" is waiting for 1 of its partitions`)
	if s := f.reportUnresolved(kv.Unresolved{Count: 1, Keyspaces: []kv.KeyspaceID{k.ID, 99}}); s != nil {
		t.Errorf("a sealing keyspace, or one that never existed, is gone: %+v", s)
	}
	held.unresolved = false
	f.run(5 * time.Second)
	f.wantReported("")
	if _, ok := f.m.state.keyspace(k.ID); ok {
		t.Error("the keyspace is not forgotten")
	}
	if s := f.reportUnresolved(kv.Unresolved{Count: 1, Keyspaces: []kv.KeyspaceID{k.ID}}); s == nil || len(s.Drained) != 1 {
		t.Errorf("the keyspace has drained, but the core says %+v", s)
	}
}

func TestNameIsReusedOnlyAfterTheSealOrItsTimeout(t *testing.T) {
	f := newest(t, 3, Options{})
	held := f.parts[f.create("shop", 2).Partitions[1].Descriptor.Partition]
	held.unresolved, held.unsealable = true, true
	drop := f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}})
	f.run(time.Second)
	retry := f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop"}})
	create := f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "shop", Scheme: kv.SchemeRange}})
	f.run(time.Second)
	_, created := f.m.Keyspace("shop")
	if waiting, _ := f.m.Waiting(); created || waiting != 3 {
		t.Errorf("before the seal, %d of 3 requests wait, and the new keyspace exists: %v", waiting, created)
	}
	f.must(drop)
	f.wantError(retry, kv.NotFound, "does not exist")
	f.must(create)
	began := f.now
	if f.dropHeldUp("other"); f.now-began >= closeWaitMax {
		t.Error("a drop has waited for the transactions of a sealed partition")
	}
}

func TestForcedDropSparesTheNewKeyspaceOfItsName(t *testing.T) {
	f := newest(t, 3, Options{})
	k, _ := f.dropHeldUp("shop")
	f.create("shop", 1)
	force := &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: "shop"}}
	f.must(f.admin(force))
	f.wantError(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: "shop", Force: "shop"}}), kv.Invalid, "only one")
	f.wantError(f.admin(force), kv.NotFound, "is in progress")
	if _, ok := f.m.Keyspace("shop"); !ok {
		t.Error("the new keyspace is gone")
	}
	if s := f.reportUnresolved(kv.Unresolved{Count: 1, Keyspaces: []kv.KeyspaceID{k.ID}}); s == nil || len(s.Undrained) != 1 {
		t.Errorf("the keyspace has not drained, but the core says %+v", s)
	}
}

func TestLostWritesAreBoundedAndOutliveARecovery(t *testing.T) {
	f := newest(t, 3, Options{})
	k, _ := f.dropHeldUp("shop")
	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: "shop"}}))
	large := make([]byte, kv.ValueBytesMax)
	saved := func(n byte) bool { // by the response to the second report
		w := kv.LostWrite{ID: kv.TxID{n}, Dropped: k.ID, Key: kv.MakeKey(1, nil), Kind: kv.WritePut, Value: large}
		u := kv.Unresolved{Count: 1, Keyspaces: []kv.KeyspaceID{k.ID}, Lost: []kv.LostWrite{w}}
		if s := f.reportUnresolved(u); len(s.Saved) > 0 {
			t.Errorf("write %d is confirmed before it is applied", n)
		}
		return len(f.reportUnresolved(u).Saved) == 1
	}
	const room = LostBytesMax / kv.ValueBytesMax
	for n := range byte(room + 1) {
		if got := saved(n); got != (n < room) {
			t.Errorf("write %d is saved: %v", n, got)
		}
	}
	f.wantReported("no room for more")
	f.wantError(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{DismissThrough: room + 1}}), kv.NotFound, "does not exist; list the lost writes")
	f.must(f.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{DismissThrough: room}}))
	f.wantReported("")
	if !saved(room) {
		t.Error("there is room again, but the write is not saved")
	}
	writes, err := f.m.Records().Keys()
	if err != nil {
		t.Fatal(err)
	}
	keys := map[string]string{}
	putAll(keys, writes)
	page := loaded(t, Options{}, nil, keys).lostWrites(0).Lost
	if len(page) != 1 || page[0].Seq != room+1 || !reflect.DeepEqual(page, f.m.state.drops.lost) {
		t.Errorf("the recovered core has %d lost writes, or another one than number %d", len(page), room+1)
	}
}

func TestUnresolvedTransactionsAreReportedWhileTheyLast(t *testing.T) {
	f := newest(t, 3, Options{})
	f.reportUnresolved(kv.Unresolved{Count: 3, Age: unresolvedMax - time.Second})
	f.wantReported("")
	f.reportUnresolved(kv.Unresolved{Count: 3, Age: unresolvedMax})
	f.wantReported("partition 2 has had unresolved transactions for 10s, 3 at present")
	f.run(4 * time.Second)
	f.wantReported("")
}
