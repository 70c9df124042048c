package sweep

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func after(d time.Duration) kv.Timestamp { return kv.MakeTimestamp(d.Milliseconds(), 0) }

func row(key string, version kv.Timestamp) kv.Row {
	return kv.Row{Key: kv.MakeKey(9, []byte(key)), Version: version}
}

// refusals returns how many of a get, a scan, a count and a conditional put d fails because of r.
func refusals(d *Doubt, r kv.Row) (n int) {
	rows, span := &kv.Response{Rows: []kv.Row{r}}, kv.Span{Start: r.Key, End: r.Key.Next()}
	put := &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: r.Key, Expect: kv.Expect{Kind: kv.ExpectAbsent}}}}
	for _, err := range []*kv.Error{
		d.Screen(&kv.Request{Read: &kv.Read{}}, rows, nil),
		d.Screen(&kv.Request{Scan: &kv.Scan{Span: span}}, rows, nil),
		d.Screen(&kv.Request{Scan: &kv.Scan{Span: span, CountOnly: true}}, &kv.Response{Count: 1}, nil),
		d.Screen(&kv.Request{Commit: put}, nil, &kv.Error{Kind: kv.Expectation, Actual: &r}),
	} {
		if err != nil && err.Kind == kv.Unavailable {
			n++
		}
	}
	return n
}

func TestDoubt(t *testing.T) {
	const outage, week = time.Hour, 7 * 24 * time.Hour
	index, m := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}, &memory{}
	day, month, later := row("day", 7), row("month", 7), row("later", after(outage)+1)
	for i, e := range []kv.Expiry{
		{Key: day.Key, Version: day.Version, TTL: 24 * time.Hour},
		{Key: month.Key, Version: month.Version, TTL: 30 * 24 * time.Hour},
		{Key: later.Key, Version: later.Version, TTL: 24 * time.Hour},
	} {
		e.Shard, e.Due = uint8(5*i), e.End()
		key, value := e.Encode()
		m.put(index.FullKey(key), value)
	}
	var d *Doubt
	review := func(clock *kv.ClusterTime, want ...int) {
		t.Helper()
		var err *kv.Error
		if d, err = d.Review(m, index, clock); err != nil {
			t.Fatal(err)
		}
		for i, r := range []kv.Row{day, month, later} {
			if got := refusals(d, r); got != want[i] {
				t.Fatalf("at %+v, %d requests for %q fail, want %d", clock, got, r.Key, want[i])
			}
		}
	}
	doubted := &kv.ClusterTime{Now: after(outage), Offset: -week, Doubts: []kv.TimeStep{{Bound: after(outage)}}}
	review(doubted, 4, 4, 1) // the keys are not listed yet
	review(doubted, 4, 0, 0)
	if n := refusals(d, row("day", after(outage)+2)); n != 1 {
		t.Errorf("%d requests for a rewritten key fail, want only the count", n)
	}
	if err := d.Screen(&kv.Request{Read: &kv.Read{Timestamp: 8}}, &kv.Response{Rows: []kv.Row{day}}, nil); err != nil {
		t.Errorf("a read from before the outage fails: %v", err)
	}

	wantAdmissions(t, d, day, month)

	listed := d
	review(&kv.ClusterTime{Now: after(outage + time.Minute)}, 0, 0, 0) // the clocks were corrected
	d = listed
	accepted := &kv.ClusterTime{Now: after(outage + week)}
	review(accepted, 4, 0, 0)
	m.rows = nil
	if review(accepted, 0, 0, 0); d != nil {
		t.Errorf("the doubt outlasts the sweep: %+v", d)
	}
}

// wantAdmissions checks that d refuses exactly the commits that could succeed because of the due version.
func wantAdmissions(t *testing.T, d *Doubt, due, live kv.Row) {
	t.Helper()
	put := func(e kv.Expect) kv.Write { return kv.Write{Kind: kv.WritePut, Expect: e} }
	version, other := kv.Expect{Kind: kv.ExpectVersion, Version: due.Version}, kv.Write{Kind: kv.WritePut, Key: live.Key}
	for name, c := range map[string]struct {
		write           kv.Write
		newest          kv.Timestamp
		alone, together bool // refused by itself, and with another write
	}{
		"put":              {write: put(kv.Expect{})},
		"create":           {write: put(kv.Expect{Kind: kv.ExpectAbsent})},
		"add":              {write: kv.Write{Kind: kv.WriteAdd}, alone: true, together: true},
		"add to a rewrite": {write: kv.Write{Kind: kv.WriteAdd}, newest: due.Version + 1},
		"value":            {write: put(kv.Expect{Kind: kv.ExpectValue}), newest: due.Version, alone: true, together: true},
		"bounds":           {write: put(kv.Expect{Kind: kv.ExpectBetween}), alone: true, together: true},
		"version":          {write: put(version), alone: true, together: true},
		"later version":    {write: put(kv.Expect{Kind: kv.ExpectVersion, Version: due.Version + 1})},
		"removal":          {write: kv.Write{Kind: kv.WriteDelete, Expect: version}, together: true},
	} {
		refused := func(q kv.Commit) bool {
			return d.Admit(&kv.Request{Commit: &q}, func(kv.Key) kv.Timestamp { return c.newest }) != nil
		}
		c.write.Key = due.Key
		alone := refused(kv.Commit{Writes: []kv.Write{c.write}})
		together := refused(kv.Commit{Writes: []kv.Write{other}, Parts: []kv.Part{{Writes: []kv.Write{c.write}}}})
		c.write.Key = live.Key
		if ofLive := refused(kv.Commit{Writes: []kv.Write{c.write}}); alone != c.alone || together != c.together || ofLive {
			t.Errorf("%s: refused alone: %v; with another write: %v; for a live key: %v", name, alone, together, ofLive)
		}
	}
}

func TestDoubtBeyondItsMemory(t *testing.T) {
	list := &dueList{bytes: listBytesMax, rest: map[kv.KeyspaceID]dueSpan{}}
	for _, key := range []string{"m", "x", "c"} {
		list.add(dueKey{row(key, 0).Key, 7, 50})
	}
	d := &Doubt{from: 10, wall: 100, index: 2, list: list}
	for key, want := range map[string]int{"b": 0, "c": 4, "m": 4, "x": 4, "y": 0} {
		if got := refusals(d, row(key, 7)); got != want || len(list.keys) > 0 {
			t.Errorf("%d requests for %q fail, want %d", got, key, want)
		}
	}
}

// A TTL that a write keeps during a doubt must still include the outage.
func TestKeptTTLIncludesTheOutage(t *testing.T) {
	const outage, week = time.Hour, 7 * 24 * time.Hour
	old := kv.Expiry{Version: 7, TTL: 30 * 24 * time.Hour}
	clock := kv.ClusterTime{Now: after(outage + time.Minute), Doubts: []kv.TimeStep{{Bound: after(outage)}}}
	life := clock.Lifetime(&old)
	kept := kv.Expiry{No: kv.ExpiryKept, Due: life.End, TTL: life.Left}
	clock.Steps = []kv.TimeStep{{Bound: after(outage), By: -week}, {Bound: after(outage + 5*time.Minute), By: week}}
	if got := clock.End(&kept); got != old.End() {
		t.Errorf("the TTL ends at %v, want %v", got, old.End())
	}
}
