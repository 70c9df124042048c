package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// An expiry outlives the request that has forced it. While the oracle is silent, requests must therefore be
// refused from forcedMax expiries on, in a way that lets them be repeated and leaves nothing behind.
func TestForcedExpiriesAreLimited(t *testing.T) {
	w := newWorld(t, Options{})
	key := func(i int) kv.Key { return fmt.Appendf(nil, "k%05d", i) }
	replies := map[RequestID]string{}
	w.onReply = func(id RequestID, resp *kv.Response, err *kv.Error) {
		replies[id] = answer(resp, err)
		if err != nil {
			replies[id] += ": " + err.Error()
		}
	}
	var last RequestID
	// submit runs a request as far as it gets without the oracle.
	submit := func(q *kv.Request) RequestID {
		last++
		w.p.Request(last, q)
		for len(w.reads) > 0 {
			task := w.takeRead(0)
			w.finish(task, w.execute(task))
		}
		return last
	}
	get := func(i int) RequestID { return submit(&kv.Request{Read: &kv.Read{Keys: []kv.Key{key(i)}}}) }
	commit := func(id int, writes ...kv.Write) RequestID {
		return submit(&kv.Request{Commit: &kv.Commit{ID: testID(id), Term: w.term, AsOf: w.observed, Writes: writes}})
	}

	w.observed = kv.MakeTimestamp(1000, 0)
	w.lead(2)
	writes := make([]kv.Write, forcedMax+2)
	for i := range writes {
		writes[i] = kv.Write{Kind: kv.WritePut, Key: key(i), Life: kv.LifeChange{Mode: kv.LifeSet, TTL: time.Second}}
	}
	commit(1, writes...)
	w.quiesce()
	w.observed = w.observed.Add(time.Minute)
	w.setClock(w.observed)

	for i := range forcedMax {
		id := get(i)
		if reply, ok := replies[id]; ok {
			t.Fatalf("read %d did not wait for its expiry: %s", i, reply)
		}
		w.p.Cancel(id)
	}
	l := w.p.lead
	requireExpiries := func(want int) {
		t.Helper()
		got := [...]int{len(l.sweeper.running), l.sweeper.runningKeys, len(w.draws), l.table.Len()}
		if got != [...]int{want, want, want, want} {
			t.Fatalf("the numbers of expiries, their keys, timestamp requests and latches are %v, want %d", got, want)
		}
		if l.requests.Len() != 0 || l.admittedBytes != 0 {
			t.Fatalf("%d requests with %d bytes remain", l.requests.Len(), l.admittedBytes)
		}
	}
	requireExpiries(forcedMax)

	create := kv.Write{Kind: kv.WritePut, Key: key(forcedMax + 1), Expect: kv.Expect{Kind: kv.ExpectAbsent}}
	for _, id := range []RequestID{get(forcedMax), commit(2, create)} {
		if r := replies[id]; !strings.HasPrefix(r, kv.Unavailable.String()) || !strings.Contains(r, "deleting expired keys") {
			t.Errorf("a request beyond the limit got %q", r)
		}
	}
	requireExpiries(forcedMax)

	w.quiesce()
	requireExpiries(0)
	read, write := get(forcedMax), commit(3, create)
	w.quiesce()
	if !strings.HasPrefix(replies[read], "[0] absent") || !strings.HasPrefix(replies[write], "at ") {
		t.Errorf("the repeated read got %q, and the repeated commit %q", replies[read], replies[write])
	}
	requireExpiries(0)
}

func TestRenewalsCountTheirValues(t *testing.T) {
	const valueBytes = 1000
	w := newWorld(t, Options{CommitBytesMax: 2*valueBytes + 100, EncodeAheadBytes: valueBytes})
	replies := map[RequestID]*kv.Error{}
	var last *kv.Response
	w.onReply = func(id RequestID, resp *kv.Response, err *kv.Error) {
		replies[id] = err
		last = resp
	}
	commit := func(id int, write kv.Write) {
		q := &kv.Commit{ID: testID(id), Term: w.term, AsOf: w.observed, Writes: []kv.Write{write}}
		w.p.Request(RequestID(id), &kv.Request{Commit: q})
	}
	w.observed = kv.MakeTimestamp(1000, 0)
	w.lead(2)
	keys := []kv.Key{kv.Key("b"), kv.Key("c"), kv.Key("d")}
	for i, k := range keys {
		commit(1+i, kv.Write{Kind: kv.WritePut, Key: k, Value: make([]byte, valueBytes)})
		w.quiesce()
	}
	for i, k := range keys {
		commit(11+i, kv.Write{
			Kind: kv.WritePut, Key: k, Expect: kv.Expect{Kind: kv.ExpectPresent},
			Life: kv.LifeChange{Mode: kv.LifeRenew, TTL: time.Hour},
		})
	}
	for len(w.reads) > 0 {
		task := w.takeRead(0)
		w.finish(task, w.execute(task))
	}
	w.quiesce()
	if len(replies) != 6 || replies[11] != nil || replies[12] != nil || kv.KindOf(replies[13]) != kv.Unavailable {
		t.Errorf("only the last renewal exceeds the limit, but the errors are %v", replies)
	}
	if n := w.p.lead.admittedBytes; n != 0 {
		t.Errorf("%d bytes remain admitted", n)
	}
	w.setClock(w.observed)
	w.p.Request(20, &kv.Request{Read: &kv.Read{Keys: keys[:1], Lifetimes: true}})
	w.quiesce()
	if last == nil || len(last.Rows[0].Value) != valueBytes || last.Rows[0].Life.TTL != time.Hour {
		t.Errorf("the renewed key is read as %+v, %v", last, replies[20])
	}
}
