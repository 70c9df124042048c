package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func scan(tb testing.TB, c *client.Client, r client.Range, opts ...client.ScanOption) []string {
	tb.Helper()
	var got []string
	for p, err := range c.Scan(tb.Context(), r, opts...) {
		if err != nil {
			tb.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s=%s", p.Key, p.Value))
	}
	return got
}

func TestScan(t *testing.T) {
	w := newWorld(t, 3)
	all := w.open(t)
	for _, name := range keyspaces(t, all) {
		t.Run(name, func(t *testing.T) {
			c := all.In(name)
			var want []string
			var last client.Commit
			for i := range 60 {
				k := fmt.Sprintf("k%02d", i)
				last = put(t, c, k, "v"+k)
				want = append(want, k+"=v"+k)
			}
			then := client.WithBound(client.At(last.Timestamp))
			put(t, c, "k99", "later")
			reversed := slices.Clone(want)
			slices.Reverse(reversed)
			span := client.Range{Start: []byte("k10"), End: []byte("k20")}
			tests := []struct {
				name string
				got  []string
				want []string
			}{
				{"all at a timestamp", scan(t, c, client.All(), then), want},
				{"reverse", scan(t, c, client.All(), then, client.Reverse()), reversed},
				{"range", scan(t, c, span), want[10:20]},
				{"range reverse", scan(t, c, span, client.Reverse()), reversed[40:50]},
				{"limit", scan(t, c, client.All(), client.Limit(13)), want[:13]},
				{"limit reverse", scan(t, c, client.All(), then, client.Limit(13), client.Reverse()), reversed[:13]},
				{"limit above", scan(t, c, span, client.Limit(1000)), want[10:20]},
				{"prefix", scan(t, c, client.Prefix([]byte("k3"))), want[30:40]},
				{"key", scan(t, c, client.Key([]byte("k33"))), want[33:34]},
				{"none", scan(t, c, client.Prefix([]byte("zz"))), nil},
				{"empty range", scan(t, c, client.Range{Start: []byte("k5"), End: []byte("k2")}), nil},
				{"keys only", scan(t, c, client.Key([]byte("k33")), client.KeysOnly()), []string{"k33="}},
			}
			for _, x := range tests {
				if !slices.Equal(x.got, x.want) {
					t.Errorf("%s: got %v\nwant %v", x.name, x.got, x.want)
				}
			}
			n, err := c.Count(t.Context(), client.All())
			if err != nil || n != 61 {
				t.Errorf("count %d, %v", n, err)
			}
			n, err = c.Count(t.Context(), span)
			if err != nil || n != 10 {
				t.Errorf("count of a range %d, %v", n, err)
			}
		})
	}
}

func TestScanHasOneTimestamp(t *testing.T) {
	w := newWorld(t, 3)
	all := w.open(t)
	for _, name := range keyspaces(t, all) {
		c := all.In(name)
		for i := range 40 {
			put(t, c, fmt.Sprintf("k%02d", i), "old")
		}
		seen := 0
		for p, err := range c.Scan(t.Context(), client.All()) {
			if err != nil {
				t.Fatal(err)
			}
			if seen == 0 {
				for i := range 40 {
					put(t, c, fmt.Sprintf("k%02d", i), "new")
				}
			}
			if string(p.Value) != "old" {
				t.Fatalf("%s: %s is newer than the scan", name, p.Key)
			}
			seen++
		}
		if seen != 40 {
			t.Fatalf("%s: %d pairs", name, seen)
		}
	}
}

// TestScanBrokenOff leaves a scan while it prefetches a page that never arrives. The scan must cancel
// that request, and end without an error.
func TestScanBrokenOff(t *testing.T) {
	w := newWorld(t, 3)
	var canceled atomic.Int64
	var ends []error
	all := w.open(t, client.WithHooks(client.Hooks{
		Call: func(ctx context.Context, _ client.CallInfo) (context.Context, func(error)) {
			return ctx, func(err error) { ends = append(ends, err) }
		},
		RPC: func(ctx context.Context, i client.RPCInfo) {
			if i.Err != nil && errors.Is(ctx.Err(), context.Canceled) {
				canceled.Add(1)
			}
		},
	}))
	for _, name := range keyspaces(t, all) {
		c := all.In(name)
		const keys = 100 // more than a page for each hash bucket
		for i := range keys {
			put(t, c, fmt.Sprintf("k%02d", i), "v")
		}
		w.do(func() {
			w.fault = func(_ *node, q *kv.Request) fault {
				if q.Scan != nil && bytes.Contains(q.Scan.Span.Start, []byte("k")) { // a later page
					return silent
				}
				return none
			}
		})
		ends = nil
		read, enough := 0, 6 // half of a first page must be consumed
		if name == "hashes" {
			enough *= 7
		}
		for p, err := range c.Scan(t.Context(), client.All()) {
			if err != nil || string(p.Key) != fmt.Sprintf("k%02d", read) {
				t.Fatalf("%s: key %d is %q, %v", name, read, p.Key, err)
			}
			read++
			if read == enough {
				break
			}
		}
		if n := canceled.Swap(0); n == 0 || len(ends) != 1 || ends[0] != nil {
			t.Errorf("%s: the scan canceled %d requests, and ended with %v", name, n, ends)
		}
		w.do(func() { w.fault = nil })
		if got := scan(t, c, client.All()); len(got) != keys {
			t.Errorf("%s: the next scan returns %d of %d keys", name, len(got), keys)
		}
	}
}
