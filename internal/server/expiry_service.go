package server

import (
	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// entriesPage is the number of expiry index entries examined for each page. The page is sent even
// if it is empty, so that the caller sees progress.
const entriesPage = 256

// wholeIndex reports whether m scans the entire expiry index. Users may not scan with bounds, which
// would let them search for the transaction IDs in the entries' keys.
func wholeIndex(m *kvpb.ScanRequest) bool {
	return m.GetKeyspace() == kv.KeyspaceExpiry && len(m.GetStart())+len(m.GetEnd()) == 0 &&
		m.GetLimit() == 0 && !m.GetCountOnly() && !m.GetKeysOnly()
}

// scanEntries serves a user's scan of the expiry index, which counts as one request.
func (svc *kvService) scanEntries(q router.ScanQuery, caller access.Caller, out kvpb.KV_ScanServer) error {
	ctx, index := out.Context(), q.Keyspace
	client, scan := svc.server.meter.CallerOf(ctx, caller.Rights()), &kv.Request{Scan: &kv.Scan{Span: index.Span()}}
	if err := client.Wait(ctx, index.ID, scan); err != nil {
		return wire.Status(err)
	}
	client.Done(index.ID, scan, nil, nil)
	return sendEntries(svc.server.router.Scan(client.Context(ctx), q), index, caller, out)
}

// sendEntries sends a user the expiry index entries for the keys that it may read. An export needs
// them.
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
			more = ok
			if !ok {
				break
			}
			row, ok = rights.Entry(row)
			if ok {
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
