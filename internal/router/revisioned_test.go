package router

import (
	"context"
	"log/slog"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var revisioned = kv.Keyspace{ID: 1, Name: "a", Scheme: kv.SchemeRevisioned}

// TestRevisioned: the leader in this process is asked, under the keyspace's partition.
func TestRevisioned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLone(t)
		l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
			return &kv.Response{Revisioned: &kv.RevisedAnswer{Revision: 7}}, nil
		}
		a, err := r.Revisioned(context.Background(), revisioned, &kv.RevisionedRequest{Range: &kv.Range{}})
		if err != nil || a.Revisioned.Revision != 7 || l.asked[0].Partition != 2 {
			t.Errorf("%+v, %v", a, err)
		}
		if _, err := r.Revisioned(context.Background(), kv.Keyspace{ID: 1, Scheme: kv.SchemeRange}, &kv.RevisionedRequest{Range: &kv.Range{}}); err == nil || err.Kind != kv.Invalid {
			t.Errorf("an ordinary keyspace: %v", err)
		}
	})
}

// TestImportKeepsRevisionsThatFit sends a page that exceeds the memory budget. Only a revision that
// exceeds it alone may be divided, because that reorders its changes.
func TestImportKeepsRevisionsThatFit(t *testing.T) {
	const budget = 6 // changes
	for _, sizes := range [][]int{{2, 6}, {6, 2}, {3, 3, 3}, {1, 5, 1}, {5, 20, 3}} {
		synctest.Test(t, func(t *testing.T) {
			page := &kv.Import{First: true, Newest: 9}
			for i, n := range sizes {
				for range n {
					x := kv.KeyValue{ModRevision: kv.Revision(i), Version: int64(len(page.Changes))}
					page.Changes = append(page.Changes, kv.Change{KeyValue: x})
				}
			}
			var got []kv.Change
			l, r := newLone(t)
			l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
				p := q.Revisioned.Import
				if len(p.Changes) > budget {
					return nil, &kv.Error{Kind: kv.Limit, What: kv.MemoryLimit}
				}
				if at := p.Changes[0].ModRevision; len(got) > 0 && got[len(got)-1].ModRevision == at && sizes[at] <= budget {
					t.Errorf("%v: revision %d was divided", sizes, at)
				}
				first := len(got) == 0
				got = append(got, p.Changes...)
				if p.First != first || (p.Newest != 0) != (len(got) == len(page.Changes)) {
					t.Errorf("%v: the page that ends at change %d has First %v and Newest %d", sizes, len(got), p.First, p.Newest)
				}
				return &kv.Response{Revisioned: &kv.RevisedAnswer{}}, nil
			}
			if _, err := r.Revisioned(t.Context(), revisioned, &kv.RevisionedRequest{Import: page}); err != nil || !reflect.DeepEqual(got, page.Changes) {
				t.Errorf("%v: imported %v, %v", sizes, got, err)
			}
		})
	}
}

// TestRevisionedWait: changes that are waited for may come later than any other answer.
func TestRevisionedWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := newLone(t)
		for wait, want := range map[time.Duration]time.Duration{
			0: kv.RequestTimeoutDefault, time.Minute: time.Minute + kv.RequestTimeoutDefault, 1 << 62: kv.ChangesWaitMax + kv.RequestTimeoutDefault,
		} {
			start := time.Now()
			_, err := r.Revisioned(context.Background(), revisioned, &kv.RevisionedRequest{Changes: &kv.Changes{Wait: wait}})
			if took := time.Since(start); err == nil || took != want {
				t.Errorf("%v: %v after %v", wait, err, took)
			}
		}
	})
}

// TestRevisionedPatience: a copy that cannot be sent again is waited for until the end of the call.
func TestRevisionedPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := newLone(t)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for want, q := range map[time.Duration]*kv.RevisionedRequest{
			time.Minute:                        {Transaction: &kv.Transaction{}},
			attemptTimeoutMin:                  {Range: &kv.Range{}},
			attemptTimeoutMin + 30*time.Second: {Changes: &kv.Changes{Wait: 30 * time.Second}},
		} {
			c := r.NewCall()
			c.Op.Key, c.Op.Request = key, kv.Request{Revisioned: q}
			c.begin(ctx)
			if got := c.attemptTimeout(); got != want {
				t.Errorf("%s: %v, not %v", revisionedMethod(q), got, want)
			}
		}
	})
}

// slow answers ranges of keys only after two seconds, and all others at once.
type slow struct {
	lone
	answers atomic.Int64 // the revision of the newest answer
}

func (l *slow) Submit(batch []*kv.Submission) {
	for _, s := range batch {
		a := &kv.Response{Revisioned: &kv.RevisedAnswer{Revision: kv.Revision(l.answers.Add(1))}}
		if s.Request.Revisioned.Range.KeysOnly {
			time.AfterFunc(2*time.Second, func() { s.Caller.Answer(a, nil) })
		} else {
			s.Caller.Answer(a, nil)
		}
	}
}

// TestLateAnswersAreForNobody: a call that was given up is used again, and does not get what was meant for it before.
func TestLateAnswersAreForNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &slow{lone: lone{topology: whole}}
		r := New(Config{Local: l, Log: slog.New(slog.DiscardHandler)})
		defer r.Close()
		for range 20 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			if _, err := r.Revisioned(ctx, revisioned, &kv.RevisionedRequest{Range: &kv.Range{KeysOnly: true}}); err == nil {
				t.Error("the late answer came in time")
			}
			cancel()
			time.Sleep(2 * time.Second)
			a, err := r.Revisioned(context.Background(), revisioned, &kv.RevisionedRequest{Range: &kv.Range{}})
			if err != nil || int64(a.Revisioned.Revision) != l.answers.Load() {
				t.Errorf("%+v, %v: want revision %d", a, err, l.answers.Load())
			}
		}
	})
}
