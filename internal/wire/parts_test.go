package wire

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestPartsAddUpToTheResponse(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	value := func() []byte { return randomBytes(rng, 3*aliasBytesMin) }
	for range 300 {
		a := &kv.Response{
			Rows:       []kv.Row{{Value: value()}, {Value: value()}},
			Changes:    []kv.Changed{{Previous: &kv.Row{Value: value()}}},
			Revisioned: randomRevisedAnswer(rng),
		}
		a.Revisioned.Result.Rows = append(a.Revisioned.Result.Rows, kv.KeyValue{Value: value()})
		want := frames(t, AppendResponse(AppendHead(nil, 42), 1, a))[0].Body
		if got := frames(t, NewLongResponse(a).AppendWhole(AppendHead(nil, 42), 1))[0].Body; !bytes.Equal(got, want) {
			t.Fatalf("whole: %x, want %x", got, want)
		}
		long := NewLongResponse(a)
		assembly, got := NewAssembly(long.Left()), []byte(nil)
		for got == nil {
			p, err := DecodePart(frames(t, long.AppendPart(AppendHead(nil, 42), 1, 1+rng.IntN(500)))[0].Body)
			if err == nil {
				got, err = assembly.Add(p)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(got, want) || long.Left() != 0 {
			t.Fatalf("in parts: %x, want %x; %d bytes are left", got, want, long.Left())
		}
	}
}

func TestPartsOutOfOrderAreRefused(t *testing.T) {
	if _, err := NewAssembly(10).Add(Part{Left: 4, Bytes: make([]byte, 4)}); err == nil {
		t.Error("a response without its first part was accepted")
	}
}
