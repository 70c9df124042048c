package router

import (
	"bytes"
	"cmp"
	"sort"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// newestRowsMax is the largest limit for which a scan is tried without a timestamp. Such a scan
// buffers all its rows before returning the first, and the longer it takes, the more likely a
// concurrent write invalidates it.
const newestRowsMax = 1000

// newestRoundsMax is the maximum number of request rounds of such a scan. More than one is needed
// if a span has more than its share of the rows, or continues in another partition.
const newestRoundsMax = 4

// beginNewest reads all rows of a short scan from all partitions in parallel, without allocating a
// timestamp. ok is false if the pages have no timestamp in common (rule D11) or do not have enough
// rows. The scan then restarts with a timestamp, and other scans of the keyspace use one for a
// while too.
func (s *Scan) beginNewest() (ok bool, err *kv.Error) {
	q := &s.query
	// The timestamp that such a scan ends up with is good only for the rows that it has read. Other
	// keys may lack finished commits there (rule D12), so no other read may share it.
	if !q.Alone || !q.undated() || q.Limit == 0 || q.Limit > newestRowsMax || len(s.all) == 0 ||
		len(s.all) > parallelMax {
		return false, nil
	}
	keyspace := []kv.Key{kv.MakeKey(q.Keyspace.ID, nil)}
	if s.router.changing.among(keyspace, time.Now()) {
		return false, nil
	}
	held, enough, err := s.newestRows()
	switch {
	case err != nil:
		return false, err
	case held.Empty() || !enough:
		s.router.changing.note(keyspace[0], time.Now())
		return false, nil
	}
	s.at = held.Until
	for _, c := range s.all {
		c.rows = c.newest
		c.rest.End = c.rest.Start // nothing is left to fetch
	}
	return true, nil
}

// newestRows fetches the newest versions of the first rows of each span, and returns the interval
// in which all of them were valid. It does not advance the cursors.
func (s *Scan) newestRows() (held routing.Held, enough bool, err *kv.Error) {
	for _, c := range s.all {
		c.unread = c.rest
	}
	held, short := routing.Always, s.all
	for round := 0; round < newestRoundsMax && len(short) > 0 && !held.Empty() && err == nil; round++ {
		held, err = s.newestPages(short, held)
		short = s.shortOfRows()
	}
	return held, len(short) == 0, err
}

// newestPages fetches one more page for each of the given cursors.
func (s *Scan) newestPages(of []*cursor, held routing.Held) (_ routing.Held, err *kv.Error) {
	q := s.query
	q.From.Newest = true
	calls := make([]*ClientCall, len(of))
	for i, c := range of {
		rows := s.pageRows()
		if len(c.newest) > 0 {
			rows = q.Limit - s.rowsUpTo(c.newest[len(c.newest)-1].Key)
		}
		c.next = s.router.prepareFetch(&q, c.unread, 0, rows, false)
		calls[i] = c.next.call
	}
	s.router.startAll(s.ctx, calls)
	for _, c := range of {
		p := c.next.page(s.ctx)
		c.keep(p)
		if len(c.newest) > 0 {
			p.rows = append(c.newest, p.rows...)
		}
		c.next = fetch{}
		c.newest = p.rows
		c.unread = p.rest
		held, err = held.And(p.held), cmp.Or(err, p.err)
	}
	return held, err
}

// shortOfRows returns the cursors that would run out of rows before the scan reaches its limit.
//
// A cursor's unread rows all follow its last fetched one. If the cursors together have Limit rows
// up to that one, the scan ends before it could need any of them.
func (s *Scan) shortOfRows() (short []*cursor) {
	for _, c := range s.all {
		if !c.unread.IsEmpty() && (len(c.newest) == 0 || s.rowsUpTo(c.newest[len(c.newest)-1].Key) < s.query.Limit) {
			short = append(short, c)
		}
	}
	return short
}

// rowsUpTo returns the number of fetched rows up to and including key, in scan order.
func (s *Scan) rowsUpTo(key kv.Key) (n int) {
	last := key[s.heap.prefix:]
	for _, c := range s.all {
		n += sort.Search(len(c.newest), func(i int) bool {
			order := bytes.Compare(c.newest[i].Key[s.heap.prefix:], last)
			return order > 0 && !s.query.Reverse || order < 0 && s.query.Reverse
		})
	}
	return n
}
