package kv

// Portion is one partition's share of a Read or Scan that covers several partitions with the same
// leader (Read.Across, Scan.Across). The node executes each portion as an ordinary request at the
// request's timestamp, which must be set. The request's own partition and keys only route it.
//
// Such a request is an optimization, and never fails because of a portion. Its response omits
// whatever the node could not find out quickly, and the client then asks those partitions one by one.
type Portion struct {
	Partition PartitionID
	Keys      []Key     // for a Read
	Span      Span      // for a Scan
	After     Timestamp // for a Scan with a Feed, in place of Feed.After
}

// PortionsMax is the maximum number of portions in one request.
const PortionsMax = 256

// Portions returns the portions of a Read or Scan, or nil if it concerns only its own partition.
func (q *Request) Portions() []Portion {
	switch {
	case q.Read != nil:
		return q.Read.Across
	case q.Scan != nil:
		return q.Scan.Across
	}
	return nil
}
