package router

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/kvd-db/kvd/kv"
)

// TestScanStartsWithASmallPage checks which pages a scan has requested after a number of rows, if every
// page has ten.
func TestScanStartsWithASmallPage(t *testing.T) {
	const small, full = firstPageBytes, scanPageBytes
	for _, c := range []struct {
		limit, rows int
		want        []int
	}{
		{0, 5, []int{small}},
		{0, 6, []int{small, full}},
		{0, 11, []int{small, full, full}},
		{10, 10, []int{full}},
		{1000, 1, []int{full, full}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, r := newLone(t)
			m, _ := whole()
			r.session.Learn("", m)
			l.answer = func(q *kv.Request) (*kv.Response, *kv.Error) {
				a := &kv.Response{Timestamp: 99, Resume: q.Scan.Span.Start}
				for range 10 {
					a.Rows = append(a.Rows, kv.Row{Key: a.Resume, Version: 1})
					a.Resume = a.Resume.Next()
				}
				return a, nil
			}
			s := r.Scan(t.Context(), ScanQuery{Keyspace: m.Keyspaces[0], Limit: c.limit})
			defer s.Close()
			for range c.rows {
				if _, ok, err := s.Next(); !ok {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			var got []int
			for _, q := range l.asked {
				got = append(got, q.Scan.Bytes)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("with limit %d, %d rows requested pages of %v bytes, want %v", c.limit, c.rows, got, c.want)
			}
		})
	}
}
