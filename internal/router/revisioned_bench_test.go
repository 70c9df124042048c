package router

import (
	"context"
	"log/slog"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// prompt answers at once.
type prompt struct{ lone }

func (p *prompt) Submit(batch []*kv.Submission) {
	for _, s := range batch {
		s.Caller.Answer(&kv.Response{Revisioned: &kv.RevisedAnswer{Revision: 7}}, nil)
	}
}

// BenchmarkRevisionedHere is what the router takes of a request to a leader in this process, as
// from a door for etcd's clients.
func BenchmarkRevisionedHere(b *testing.B) {
	p := &prompt{lone{topology: whole}}
	r := New(Config{Local: p, Log: slog.New(slog.DiscardHandler)})
	defer r.Close()
	q := &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: key}}}
	b.ReportAllocs()
	for range b.N {
		if _, err := r.Revisioned(context.Background(), revisioned, q); err != nil {
			b.Fatal(err)
		}
	}
}
