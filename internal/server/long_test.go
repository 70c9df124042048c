package server

import (
	"bytes"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// responseOf has so many rows of 1 MiB, which share their memory.
func responseOf(mib int) *kv.Response {
	a, value := &kv.Response{}, bytes.Repeat([]byte("v"), 1<<20)
	for range mib {
		a.Rows = append(a.Rows, kv.Row{Key: kv.MakeKey(1, []byte("k")), Value: value})
	}
	return a
}

// heldPipe is a transport whose Send waits for the test.
type heldPipe struct{ in, out chan []byte }

func (p heldPipe) Recv(meter) ([]byte, error) {
	if m, ok := <-p.in; ok {
		return m, nil
	}
	return nil, kv.Errorf(kv.Closed, "the test has ended")
}

func (p heldPipe) Send(b []byte) error {
	if len(b) > wire.HeadBytes {
		p.out <- bytes.Clone(b)
	}
	return nil
}

func TestLongRepliesShareTheStream(t *testing.T) {
	r, p := newRig(t, openPipe), heldPipe{make(chan []byte), make(chan []byte)}
	s := newStream(r.server, p, streamOrigin{caller: r.server.guard.CallerOf(t.Context())})
	received := make(chan *kv.Error, 1)
	go func() { received <- s.receive(meter{s, t.Context()}) }()
	go func() { _ = s.send(received, nil); close(p.out) }()
	defer func() {
		close(p.in)
		for range p.out {
		}
	}()
	b := wire.AppendAcceptParts(wire.AppendHead(nil, 0))
	for id := range uint64(3) {
		b = wire.AppendRequest(b, id+1, time.Hour, readOf("k"))
	}
	p.in <- b
	within(t, r.backend.taken).Caller.Answer(responseOf(80), nil)
	within(t, r.backend.taken).Caller.Answer(responseOf(80), nil)
	small := within(t, r.backend.taken)

	var whole *wire.Assembly
	var body []byte
	frames := map[uint64]int{}
	for body == nil {
		batch, _ := wire.OpenBatch(within(t, p.out))
		f, _ := batch.Next()
		if frames[f.ID]++; f.ID == 2 && frames[2] == 1 {
			small.Caller.Answer(&kv.Response{}, nil)
			p.in <- wire.AppendCancel(wire.AppendHead(nil, 0), 2)
			p.in <- wire.AppendHead(nil, 0) // once this is taken, the cancel was handled
		}
		if f.ID != 1 {
			continue
		}
		part, err := wire.DecodePart(f.Body)
		if whole == nil {
			whole = wire.NewAssembly(part.Left)
		}
		if err == nil {
			body, err = whole.Add(part)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if frames[3] != 1 || frames[2] == 0 || frames[2] > 2 {
		t.Errorf("frames before the end of reply 1: %v; want the small reply 3, and at most two parts of the canceled reply 2", frames)
	}
	var reply wire.Reply
	if err := wire.DecodeResponse(body, &reply); err != nil || len(reply.Response.Rows) != 80 {
		t.Errorf("%d rows, %v", len(reply.Response.Rows), err)
	}
}

func TestLongRepliesToClientsWithoutParts(t *testing.T) { overBoth(t, testLongRepliesWithoutParts) }

func testLongRepliesWithoutParts(t *testing.T, r *rig) {
	k := kv.MakeKey(1, []byte("k"))
	transaction := func(o kv.Operation) *kv.Request {
		return &kv.Request{Partition: 2, Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{o}}}}
	}
	for i, c := range []struct {
		request *kv.Request
		want    kv.Kind
	}{
		{readOf("k"), kv.Limit},
		{transaction(kv.Operation{Range: &kv.Range{Keys: kv.Keys{Key: k}}}), kv.Limit},
		{transaction(kv.Operation{Put: &kv.RevisionPut{Key: k}}), kv.Ambiguous},
		{transaction(kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k}, Previous: true}}), kv.Ambiguous},
	} {
		r.ask(uint64(i+1), time.Hour, c.request)
		within(t, r.backend.taken).Caller.Answer(responseOf(80), nil)
		if err := r.refused(uint64(i + 1)); err.Kind != c.want {
			t.Errorf("request %d: %v, want %v", i, err, c.want)
		}
	}
	r.ask(9, time.Hour, readOf("k"))
	within(t, r.backend.taken).Caller.Answer(responseOf(10), nil)
	var reply wire.Reply
	if err := wire.DecodeResponse(within(t, r.replies).Body, &reply); err != nil || len(reply.Response.Rows) != 10 {
		t.Errorf("a response that fits into one batch: %d rows, %v", len(reply.Response.Rows), err)
	}
}
