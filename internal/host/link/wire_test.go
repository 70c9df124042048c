package link

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

func sampleHandshake() Handshake {
	return Handshake{Protocol: Protocol, Cluster: 7, Node: 2, Incarnation: 9, Oldest: kv.VersionFloor, Support: time.Second, To: 1, Address: "127.0.0.1:1", Instance: 5}
}

func TestHandshakeTravels(t *testing.T) {
	h := sampleHandshake()
	h.Nonce, h.History = 8, witness.History{Branch: 3, End: 300, Runs: []witness.Run{{ID: 4, First: 200, Served: true}}}
	if got, err := decodeHandshake(h.Append(nil)); err != nil || !reflect.DeepEqual(got, h) {
		t.Errorf("%+v became %+v, %v", h, got, err)
	}
}

func TestHandshakeRefusals(t *testing.T) {
	self := Handshake{Protocol: Protocol, Oldest: kv.VersionFloor, Cluster: 7, Node: 1, Support: time.Second, Address: "127.0.0.1:2"}
	for name, c := range map[string]struct {
		change func(*Handshake)
		kind   kv.Kind
		says   string
	}{
		"ancient":    {func(h *Handshake) { h.Protocol = kv.VersionFloor - 1 }, kv.Denied, "before 0.6.0"},
		"behind":     {func(h *Handshake) { h.Oldest = Protocol + 1 }, kv.Denied, "start a newer kvd there"},
		"cluster":    {func(h *Handshake) { h.Cluster++ }, kv.Denied, "correct --join"},
		"other node": {func(h *Handshake) { h.To = 5 }, kv.NotFound, "expected node 5"},
		"copy":       {func(h *Handshake) { h.Node = 1 }, kv.Denied, "is a copy"},
		"support":    {func(h *Handshake) { h.Support++ }, kv.Denied, "same value on all nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			h := sampleHandshake()
			c.change(&h)
			r := testReceiver(func() Handshake { return self }, nil)
			if _, err := r.Admit(h.Append(nil)); kv.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want kind %s and %q", err, c.kind, c.says)
			}
		})
	}
	if _, err := decodeHandshake([]byte("GET / HTTP/1.1")); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a browser got %v", err)
	}
}

func TestOnlyTheNewestLinkIsHeard(t *testing.T) {
	heard := 0
	r := testReceiver(func() Handshake { return Handshake{} }, func(kv.NodeID, []node.Message, int) bool { heard++; return true })
	h := sampleHandshake()
	x, first, err := r.begin(&h, time.Now())
	if err != nil || !r.accept(x, first, h.Node, nil, 0) {
		t.Fatal(err)
	}
	_, second, err := r.begin(&h, time.Now())
	if err != nil || r.accept(x, first, h.Node, nil, 0) || !r.accept(x, second, h.Node, nil, 0) || heard != 2 {
		t.Errorf("the second link: %v, %d deliveries, want 2", err, heard)
	}
	h.Incarnation, h.Instance = h.Incarnation-1, h.Instance+1
	if _, _, err := r.begin(&h, time.Now()); err == nil {
		t.Errorf("an earlier instance was let in: %v", err)
	}
}

func sampleMessages() []node.Message {
	return []node.Message{
		{Heartbeat: &replication.Heartbeat{Incarnation: 1, Sent: 2}},
		{TimestampRequest: &core.TimestampRequest{Seq: 3, Count: 4}},
		{OrderDone: &core.OrderDone{Partition: 5, Replica: 6, Err: "no"}},
	}
}

func decodeFrames(b []byte) ([]node.Message, error) {
	m, _, err := new(assembly).messages(b)
	return m, err
}

func TestFramesTravel(t *testing.T) {
	var b []byte
	for _, m := range sampleMessages() {
		b = appendFrame(b, &m)
	}
	got, err := decodeFrames(b)
	if err != nil || !reflect.DeepEqual(got, sampleMessages()) {
		t.Errorf("%+v became %+v, %v", sampleMessages(), got, err)
	}
	for i := 1; i < len(b); i++ {
		if got, err := decodeFrames(b[:i]); err == nil && len(got) == len(sampleMessages()) {
			t.Errorf("cut after %d of %d bytes nothing was missed", i, len(b))
		}
	}
}

func FuzzDecodeHandshake(f *testing.F) {
	h := sampleHandshake()
	f.Add(h.Append(nil))
	f.Add([]byte(handshakeMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := decodeHandshake(b)
		if err != nil {
			return
		}
		// Newer programs may say more than is understood here, so the bytes need not be the same.
		if again, err := decodeHandshake(h.Append(nil)); err != nil || !reflect.DeepEqual(again, h) {
			t.Fatalf("%x is %+v, whose encoding is %+v: %v", b, h, again, err)
		}
	})
}

func FuzzDecodeFrames(f *testing.F) {
	var b []byte
	for _, m := range sampleMessages() {
		b = appendFrame(b, &m)
	}
	f.Add(b)
	f.Add([]byte{0, 0, 0, 1, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, err := decodeFrames(b)
		if err != nil {
			return
		}
		var again []byte
		for i := range messages {
			again = appendFrame(again, &messages[i])
		}
		back, err := decodeFrames(again)
		if err != nil || len(back) != len(messages) {
			t.Fatalf("%d messages became %d, %v", len(messages), len(back), err)
		}
	})
}

func TestOutboxLetsHeartbeatsOvertake(t *testing.T) {
	o := newOutbox()
	o.add(&node.Message{TimestampRequest: &core.TimestampRequest{Seq: 1}})
	if o.flush(); o.queued() != 0 {
		t.Error("a message was kept though there is no stream")
	}
	o.opened()
	o.add(&node.Message{TimestampRequest: &core.TimestampRequest{Seq: 2}})
	o.add(&node.Message{Heartbeat: &replication.Heartbeat{Incarnation: 1}})
	if o.flush() {
		t.Error("something was lost")
	}
	for _, urgent := range []bool{true, false} {
		m, err := decodeFrames(o.take(nil))
		if err != nil || len(m) != 1 || m[0].Urgent() != urgent {
			t.Errorf("took %+v, %v; want urgent %v", m, err, urgent)
		}
	}
	o.shut()
	if b := o.take(nil); b != nil {
		t.Errorf("took %x from a shut outbox", b)
	}
	o.close()
	if o.opened() {
		t.Error("a closed outbox was opened")
	}
}

func TestOutboxIsBounded(t *testing.T) {
	o := newOutbox()
	o.opened()
	big := node.Message{OrderDone: &core.OrderDone{Err: strings.Repeat("x", 1000)}}
	sent := 0
	for !o.flush() {
		for range 1000 {
			o.add(&big)
			sent++
		}
		if sent > 1<<20 {
			t.Fatal("nothing is ever dropped")
		}
	}
	if q := o.queued(); q > outboxBytesMax+2000 || q < outboxBytesMax/2 {
		t.Errorf("%d bytes wait, the limit is %d", q, outboxBytesMax)
	}
	if o.flush() {
		t.Error("a loss is told twice")
	}
	total := 0
	for o.queued() > 0 {
		b := o.take(nil)
		if len(b) > chunkBytes+2000 {
			t.Fatalf("a batch has %d bytes", len(b))
		}
		total += len(b)
	}
	if total < outboxBytesMax/2 {
		t.Errorf("%d bytes came out", total)
	}
}

func TestOutboxWakesItsSender(t *testing.T) {
	o := newOutbox()
	o.opened()
	got := make(chan []byte)
	go func() { got <- o.take(nil) }()
	o.add(&node.Message{TimestampRequest: &core.TimestampRequest{Seq: 7}})
	o.flush()
	if m, err := decodeFrames(<-got); err != nil || len(m) != 1 || m[0].TimestampRequest.Seq != 7 {
		t.Errorf("the sender got %+v, %v", m, err)
	}
	go func() { got <- o.take(nil) }()
	o.shut()
	if b := <-got; b != nil {
		t.Errorf("the sender got %x after the end", b)
	}
}
