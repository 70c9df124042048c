package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
)

// watchLog writes each message as the versions of its events, followed by its token in brackets.
type watchLog struct {
	apipb.Keys_WatchServer
	strings.Builder
}

func (l *watchLog) Send(m *apipb.WatchResponse) error {
	for _, e := range m.Events {
		fmt.Fprint(l, e.Version)
	}
	fmt.Fprintf(l, "[%s] ", m.GetResumeToken())
	return nil
}

func TestWatchMessagesDivideOnlyLargeTransactions(t *testing.T) {
	value := make([]byte, watchMessageCost/8) // the fourth event fills a message
	for _, c := range []struct {
		batch bool
		sizes []int // of the transactions, which are all ready
		want  string
	}{
		{false, []int{1, 1, 5}, "1[1] 2[2] 3333[] 3[3] "},
		{true, []int{1, 1, 1}, "123[3] "},
		{true, []int{1, 1, 1, 1, 1}, "123[3] 45[5] "},
		{true, []int{2, 3}, "11[1] 222[2] "},
		{true, []int{1, 5, 1}, "1[1] 2222[] 23[3] "},
	} {
		out := &watchLog{}
		w := &watcher{out: out, lasting: newLasting(nil), batch: c.batch, next: &apipb.WatchResponse{}}
		for i, size := range c.sizes {
			for n := 1; n <= size; n++ {
				e := client.Event{Kind: client.Put, Pair: client.Pair{Value: value, Version: client.Timestamp(i + 1)}}
				if e.More = n < size || i+1 < len(c.sizes); n == size {
					e.Resume = fmt.Append(nil, i+1)
				}
				if err := w.add(e); err != nil {
					t.Fatal(err)
				}
			}
		}
		if out.String() != c.want || w.cost != 0 {
			t.Errorf("%v: the messages are %q with the cost %d left, want %q", c.sizes, out.String(), w.cost, c.want)
		}
	}
}
