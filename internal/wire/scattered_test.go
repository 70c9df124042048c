package wire

import (
	"bytes"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestScatteredBatchEqualsTheCopiedOne(t *testing.T) {
	rng, scattered := rand.New(rand.NewPCG(1, 2)), 0
	for range 2000 {
		q, id := randomRequest(rng), rng.Uint64()
		want := AppendRequest(AppendHead(nil, 7), id, time.Second, q)
		buffers, n := ScatteredBatch(7, id, time.Second, q)
		if got := bytes.Join(buffers, nil); n != len(want) || !bytes.Equal(got, want) {
			t.Fatalf("%+v: got %d bytes, declared as %d, which differ from the %d of AppendRequest", q, len(got), n, len(want))
		}
		scattered += len(buffers) / 2
	}
	if scattered == 0 {
		t.Error("every value was copied")
	}
}

func TestSendFromCrossesSteps(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	value := randomBytes(rand.New(rand.NewPCG(1, 2)), 1000)
	q := &kv.Request{Commit: &kv.Commit{}}
	for range 3 * sendStepBytes / len(value) {
		q.Commit.Writes = append(q.Commit.Writes, kv.Write{Kind: kv.WritePut, Key: kv.Key("k"), Value: value})
	}
	sent := make(chan error, 1)
	go func() {
		buffers, n := ScatteredBatch(7, 1, 0, q)
		sent <- NewPipe(near, 0).SendFrom(&buffers, n)
	}()
	got, err := NewPipe(far, 0).Recv(MessageBytesMax, nil)
	if err != nil || !bytes.Equal(got, AppendRequest(AppendHead(nil, 7), 1, 0, q)) {
		t.Errorf("received %d bytes that differ from the batch: %v", len(got), err)
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}
