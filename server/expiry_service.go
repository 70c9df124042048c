package server

import (
	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// entriesPage is after how many entries of the index a page is sent, even if it is empty: the caller sees that the scan goes on.
const entriesPage = 256

// wholeIndex reports whether a scan is of all entries about keys that expire. Bounds would let a user search for the ids in
// the entries' keys.
func wholeIndex(m *kvpb.ScanRequest) bool {
	return m.GetKeyspace() == kv.KeyspaceExpiry && len(m.GetStart())+len(m.GetEnd()) == 0 && m.GetLimit() == 0 && !m.GetCountOnly() && !m.GetKeysOnly()
}

// sendEntries sends a user the entries about the keys that it may read. An export needs them.
func sendEntries(s *router.Scan, index kv.Keyspace, caller access.Caller, out kvpb.KV_ScanServer) error {
	defer s.Close()
	for more := true; more; {
		page := &kvpb.ScanPage{}
		for range entriesPage {
			row, ok, err := s.Next()
			rights := caller.Rights()
			if err == nil {
				err = rights.Known()
			}
			if err != nil {
				return wire.Status(err)
			}
			if more = ok; !ok {
				break
			}
			if row, ok = rights.Entry(row); ok {
				page.Pairs = append(page.Pairs, pairMessage(index, &row))
			}
		}
		page.Timestamp = uint64(s.Timestamp())
		if err := out.Send(page); err != nil {
			return err
		}
	}
	return nil
}
