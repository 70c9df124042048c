package usage

import (
	"math"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

var get = &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.MakeKey(1, []byte("k"))}}}

func newMeter() (*Meter, *time.Duration) {
	m, now := New(), new(time.Duration)
	m.now = func() time.Duration { return *now }
	return m, now
}

// Neither reconnecting nor a new policy gains a client anything, and it does get its limit.
func TestRateFollowsTheLimit(t *testing.T) {
	const seconds = 20
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		limit := 1 + rng.Int64N(300)
		r := kv.Restriction{User: "app", Requests: limit}
		if seed%2 == 0 {
			r = kv.Restriction{User: "app", Bytes: 100 * limit}
		}
		p, guard := &kv.Policy{Users: []kv.User{{Name: "app"}}, Restrictions: []kv.Restriction{r}}, access.NewGuard(false)
		guard.SetPolicy(p)
		m, now := newMeter()
		var admitted int64
		for ; *now < seconds*time.Second; *now += time.Duration(rng.Int64N(int64(time.Second) / limit / 5)) {
			m.SetPolicy(p)
			c := m.Caller(guard.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "").Rights(), nil)
			if wait, err := c.Reserve(1, get); wait > delayMax {
				t.Fatalf("seed %d: a request waits for %v", seed, wait)
			} else if err == nil {
				admitted++
				c.Done(1, get, &kv.Response{Rows: []kv.Row{{Value: make([]byte, 100)}}}, nil)
			}
		}
		if admitted < limit*seconds || admitted > limit*(seconds+2)+1 {
			t.Errorf("seed %d: %+v admits %d requests in %d s", seed, r, admitted, seconds)
		}
		if u := m.Clients()[0]; u.Requests != admitted || math.Abs(u.RequestsPerSecond-float64(limit)) > 1 {
			t.Errorf("seed %d: with %+v, the usage is %+v", seed, r, u)
		}
	}
}

func TestDebtEnds(t *testing.T) {
	l := newLimiter(kv.Restriction{User: "app", Bytes: 1}, "", 0)
	l.charge(0, math.MaxInt64, 0, debtMax)
	if _, err := reserve(l, nil, 1, 0, debtMax-time.Second); err == nil {
		t.Error("a debtor is admitted")
	}
	if wait, err := reserve(l, nil, 1, 0, debtMax); wait != 0 || err != nil {
		t.Errorf("after the longest debt: %v, %v", wait, err)
	}
	l.charge(0, math.MaxInt64, debtMax, eventsDebtMax)
	if _, err := reserve(l, nil, 1, 0, debtMax); err != nil {
		t.Errorf("a busy watch locks its user out: %v", err)
	}
}

// Addresses come and go for months. A new one must still get a row of its own.
func TestRowsAreBoundedAndReused(t *testing.T) {
	m, now := newMeter()
	at := func(i int) *Caller {
		return m.Caller(access.EtcdOpen, &net.TCPAddr{IP: net.IPv4(10, 0, byte(i>>8), byte(i))})
	}
	release, _ := at(0).Open(nil)
	for i := range 2 * rowsMax {
		at(i).Done(kv.KeyspaceID(i), get, nil, nil)
	}
	if all := kv.BusiestClients(&kv.NodeStatus{Clients: m.Clients()}); len(all) != rowsMax+1 || all[0].User != otherClients.user || all[0].Requests != rowsMax {
		t.Fatalf("%d rows, the first %+v", len(all), all[0])
	}
	*now += time.Minute
	at(3*rowsMax).Done(1, get, nil, nil)
	if all := kv.BusiestClients(&kv.NodeStatus{Clients: m.Clients()}); len(all) != 2 || all[0].Address != "10.0.48.0" || all[1].Connections != 1 {
		t.Fatalf("%d rows, the first %+v", len(all), all[0])
	}
	release()
	release()
	if *now += 2 * forgetAfter; len(m.Clients())+len(m.table.connections) > 0 {
		t.Errorf("%+v and %v remain", m.Clients(), m.table.connections)
	}
}

// A write that its keyspace refuses must not use up the limit of its user.
func TestRefusalAtAPortIsFree(t *testing.T) {
	p := &kv.Policy{Users: []kv.User{{Name: "app"}}, Restrictions: []kv.Restriction{{User: "app", Requests: 10, Bytes: 1000}, {Keyspace: 2, Bytes: 1}}}
	guard := access.NewGuard(false)
	guard.SetPolicy(p)
	m, _ := newMeter()
	m.SetPolicy(p)
	rights := guard.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "").Rights()
	m.EtcdCaller(t.Context(), access.EtcdOpen, 2).Sent(2, 100)
	put := &kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{
		{Put: &kv.RevisionPut{Key: kv.MakeKey(2, []byte("k")), Value: make([]byte, 1<<20)}},
	}}}}
	for range 100 {
		if _, err := m.EtcdCaller(t.Context(), rights, 2).Reserve(2, put); err == nil || err.LimitValue != 1 {
			t.Fatalf("the put got %v", err)
		}
	}
	if wait, err := m.Caller(rights, nil).Reserve(1, get); wait != 0 || err != nil {
		t.Errorf("a read in another keyspace waits for %v: %v", wait, err)
	}
}

// Records in the audit log's queue need the name, or they lose their keys.
func TestDroppedKeyspaceKeepsItsName(t *testing.T) {
	m, _ := newMeter()
	for id := kv.KeyspaceID(1); id <= 3*droppedMax; id++ {
		m.SetPolicy(&kv.Policy{Keyspaces: []kv.Keyspace{{ID: id, Name: "brief"}}})
		if oldest := max(id, droppedMax+1) - droppedMax; m.Keyspace(oldest).Name == "" || m.Keyspace(oldest-1).Name != "" {
			t.Fatalf("after keyspace %d, the oldest that is known is not %d", id, oldest)
		}
	}
}
