package server

import "github.com/kvd-db/kvd/kv"

// portionBytes is the memory that the node needs to execute one portion of a request.
const portionBytes = 1 << 10

// checkPortions validates a read or scan that covers several partitions.
func checkPortions(q *kv.Request) *kv.Error {
	switch r, s := q.Read, q.Scan; {
	case r != nil && (r.Timestamp == 0 || !r.Claim.IsZero() || r.Newest || r.Unchanged != 0),
		s != nil && (s.Timestamp == 0 || s.Newest || s.After != 0 || q.IsLongPoll()):
		return kv.Errorf(kv.Invalid, "a request across partitions must be a plain read, scan or feed at a timestamp: send other requests to each partition")
	}
	keys := 0
	for _, p := range q.Portions() {
		if p.Partition == 0 || (len(p.Keys) > 0) != (q.Read != nil) {
			return kv.Errorf(kv.Invalid, "each portion must name its partition, and have keys for a read or a span for a scan")
		}
		keys += len(p.Keys)
		if keys > kv.GetManyKeysMax {
			return kv.LimitError("keys of one read", kv.GetManyKeysMax, int64(keys),
				"split the read into several requests")
		}
		for _, k := range p.Keys {
			if err := checkKey(k); err != nil {
				return err
			}
		}
	}
	return nil
}
