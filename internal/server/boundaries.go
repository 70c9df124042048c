package server

import (
	"bytes"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/kv"
)

// errorFor returns the error of a request, which may be nil, without the boundaries that are hidden from
// a caller (rule U16). They stay visible while some nodes may lack placeEmptyScan.
func (s *Server) errorFor(rights *access.Rights, err *kv.Error) *kv.Error {
	if err == nil || err.Kind != kv.WrongPartition || rights.All() || !s.guard.Upgraded() {
		return err
	}
	return rights.Redirection(err)
}

// placeEmptyScan moves a scan of no keys to the start of its partition. A user sends one at any key, to get
// a timestamp or to find a leader, and its map is exact only for the keys that it may read.
func (s *Server) placeEmptyScan(q *kv.Request) {
	if q.Scan == nil || len(q.Scan.Span.End) == 0 || !bytes.Equal(q.Scan.Span.Start, q.Scan.Span.End) {
		return
	}
	if start := s.router.StartOf(q.Partition); start != nil {
		q.Scan.Span = kv.Span{Start: start, End: start}
	}
}
