package api

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

const (
	pageItemsDefault = 1000
	pageItemsMax     = 10_000
	// pageBytes is the size after which a page ends. Unless one value is large, a page then stays
	// below the 4 MiB that gRPC clients accept by default.
	pageBytes = 1 << 20
	// pageCostMax is the memory after which a page ends. A call stays charged for all that it has
	// read, and a listing reads rows that it does not return.
	pageCostMax = 8 << 20
)

// paged is a request for one page.
type paged interface {
	GetKeyspace() string
	GetAt() uint64
	GetLimit() uint32
	GetPageToken() string
	GetKeysOnly() bool
}

// page is one page that is being read.
type page struct {
	position
	limit   int
	options []client.ScanOption
	more    bool // the page is full, and another item follows
}

// openPage validates a request and returns where its page starts.
func (s *Service) openPage(ctx context.Context, m paged, reverse bool) (p page, err error) {
	p = page{position: position{at: m.GetAt()}, limit: int(min(cmp.Or(m.GetLimit(), pageItemsDefault), pageItemsMax))}
	// The extra item shows whether another page follows.
	p.options = []client.ScanOption{client.Limit(p.limit + 1)}
	if m.GetKeysOnly() {
		p.options = append(p.options, client.KeysOnly())
	}
	if reverse {
		p.options = append(p.options, client.Reverse())
	}
	if m.GetPageToken() == "" {
		return p, nil
	}
	if p.position, err = parsePageToken(m.GetPageToken()); err != nil {
		return p, err
	}
	if ks, err := s.keyspace(ctx, m.GetKeyspace()); err == nil && ks.ID != p.keyspace {
		_ = s.router.Refresh(ctx, ks.Name) // another node may know a newer keyspace; checkKeyspace decides
	}
	return p, nil
}

// bind ties a page to its request, and refuses the token of another one. A token without a listing
// can only be checked by fits, which says whether its position suits the request.
func (s *Service) bind(
	ctx context.Context, p *page, m paged, fits bool, kind string, reverse bool, fields ...[]byte,
) error {
	if s.router.Cluster() == 0 { // this is the router's first request
		if _, err := s.keyspace(ctx, m.GetKeyspace()); err != nil {
			return err
		}
	}
	listing := listingOf(s.router.Cluster(), kind, reverse, fields...)
	if p.last != nil && (!fits || p.listing != 0 && p.listing != listing) {
		return errOtherListing()
	}
	p.listing = listing
	return nil
}

// continues reports whether the token can have come from a page of r at the timestamp that m asks for.
func (p *page) continues(m paged, r client.Range) bool {
	inside := bytes.Compare(r.Start, p.last) <= 0 && (len(r.End) == 0 || bytes.Compare(p.last, r.End) < 0)
	return inside && (m.GetAt() == 0 || m.GetAt() == p.at)
}

// endPage returns the error for a page whose read has ended with err. A token of a re-created keyspace
// is invalid, whether the read has succeeded or was rejected for its old timestamp.
func (s *Service) endPage(ctx context.Context, p *page, m paged, read []*apipb.Keyspace, err error) error {
	if err == nil {
		return p.checkKeyspace(read[0])
	}
	if kv.KindOf(err) == kv.NotFound && p.keyspace != 0 {
		if ks, gone := s.keyspace(ctx, m.GetKeyspace()); gone == nil {
			return cmp.Or(p.checkKeyspace(keyspaceMessages(ks)[0]), err)
		}
	}
	return err
}

// checkKeyspace verifies that the page was read in the same keyspace as the previous one.
func (p *page) checkKeyspace(read *apipb.Keyspace) error {
	id := kv.KeyspaceID(read.Id)
	if p.keyspace != 0 && id != p.keyspace {
		return invalid("the page token belongs to another keyspace, or keyspace %q was dropped and created again: start from the first page", read.Name)
	}
	p.keyspace = id
	return nil
}

// fill collects the items of a page, as the messages that convert returns with their sizes.
func fill[T, M any](
	ctx context.Context, p *page, items iter.Seq2[T, error], convert func(T) (M, int),
) (all []M, _ error) {
	size, call, costLimit := 0, memory.CallOf(ctx), int64(0)
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		if all == nil { // the first item costs a page of every bucket, which no page could avoid
			costLimit = call.Gathered() + pageCostMax
		}
		p.more = len(all) == p.limit || size >= pageBytes || len(all) > 0 && call.Gathered() > costLimit
		if p.more {
			break
		}
		m, n := convert(item)
		all, size = append(all, m), size+n
	}
	return all, nil
}

// Scan implements apipb.KeysServer.
func (h handlers) Scan(ctx context.Context, m *apipb.ScanRequest) (*apipb.ScanResponse, error) {
	r, err := rangeOf(m)
	if err != nil {
		return nil, err
	}
	p, err := h.openPage(ctx, m, m.Reverse)
	if err == nil {
		err = h.bind(ctx, &p, m, p.continues(m, r), "scan", m.Reverse, r.Start, r.End)
	}
	switch {
	case err != nil:
		return nil, err
	case p.last == nil:
	case m.Reverse:
		r = intersect(r, client.Range{End: p.last})
	default:
		r = intersect(r, client.Range{Start: kv.Key(p.last).Next()})
	}
	if m.WithExpiry {
		p.options = append(p.options, client.WithExpiry())
	}
	a := &apipb.ScanResponse{}
	a.ReadTimestamp, a.Keyspaces, err = h.view(ctx, m.GetKeyspace(), p.at, func(s *client.Snapshot) (err error) {
		a.Pairs, err = fill(ctx, &p, s.Scan(ctx, r, p.options...), func(x client.Pair) (*apipb.Pair, int) {
			return pairMessage(x, m.KeysOnly), len(x.Key) + len(x.Value)
		})
		return err
	})
	if err = h.endPage(ctx, &p, m, a.Keyspaces, err); err != nil {
		return nil, err
	}
	if p.more {
		a.NextPageToken = position{p.keyspace, a.ReadTimestamp, a.Pairs[len(a.Pairs)-1].Key, p.listing}.token()
	}
	return a, nil
}

// List implements apipb.KeysServer.
func (h handlers) List(ctx context.Context, m *apipb.ListRequest) (*apipb.ListResponse, error) {
	if _, err := rangeOf(&apipb.Range{Prefix: m.Prefix}); err != nil {
		return nil, err
	}
	p, err := h.openPage(ctx, m, m.Reverse)
	if err != nil {
		return nil, err
	}
	delimiter := m.Delimiter
	if len(delimiter) == 0 {
		delimiter = []byte("/")
	}
	if err := h.bind(ctx, &p, m, p.continues(m, client.Prefix(m.Prefix)), "list",
		m.Reverse, m.Prefix, delimiter); err != nil {
		return nil, err
	}
	a := &apipb.ListResponse{}
	a.ReadTimestamp, a.Keyspaces, err = h.view(ctx, m.GetKeyspace(), p.at, func(s *client.Snapshot) (err error) {
		entries := s.List(ctx, m.Prefix, delimiter, append(p.options, client.StartAfter(p.last))...)
		a.Entries, err = fill(ctx, &p, entries, func(e client.Entry) (*apipb.Entry, int) {
			value := valueIf(!e.IsPrefix && !m.KeysOnly, e.Value)
			return &apipb.Entry{Key: e.Key, Value: value, Version: uint64(e.Version), IsPrefix: e.IsPrefix},
				len(e.Key) + len(e.Value)
		})
		return err
	})
	if err = h.endPage(ctx, &p, m, a.Keyspaces, err); err != nil {
		return nil, err
	}
	if p.more {
		a.NextPageToken = position{p.keyspace, a.ReadTimestamp, a.Entries[len(a.Entries)-1].Key, p.listing}.token()
	}
	return a, nil
}

// History implements apipb.KeysServer.
func (h handlers) History(ctx context.Context, m *apipb.HistoryRequest) (*apipb.HistoryResponse, error) {
	p, err := h.openPage(ctx, m, false)
	if err != nil {
		return nil, err
	}
	if p.last != nil && !bytes.Equal(p.last, m.Key) {
		return nil, invalid("the page token belongs to another key: start from the first page")
	}
	if err := h.bind(ctx, &p, m, m.At == 0 || m.At >= p.at, "history", false); err != nil {
		return nil, err
	}
	a, ks := &apipb.HistoryResponse{}, kv.Keyspace{}
	err = fresh(func() (err error) {
		if ks, err = h.keyspace(ctx, m.GetKeyspace()); err != nil {
			return err
		}
		versions := h.in(m.GetKeyspace()).History(ctx, m.Key, append(p.options, client.WithBound(boundAt(p.at)))...)
		a.Versions, err = fill(ctx, &p, versions, func(v client.Version) (*apipb.Version, int) {
			return &apipb.Version{Version: uint64(v.Timestamp), Value: valueIf(!v.Deleted &&
				!m.KeysOnly, v.Value), Deleted: v.Deleted}, len(v.Value)
		})
		// If the time before the previous page is no longer retained, that page had the oldest
		// retained version.
		if ended := p.last != nil && kv.KindOf(err) == kv.TooOld; err != nil && !ended {
			return err
		}
		return h.checkID(ctx, &apipb.HistoryRequest{Keyspace: new(ks.Name), KeyspaceId: new(uint32(ks.ID))})
	})
	if err = h.endPage(ctx, &p, m, keyspaceMessages(ks), err); err != nil {
		return nil, err
	}
	if p.more {
		// Versions come newest first, so the next page reads just below the last one.
		a.NextPageToken = position{p.keyspace, a.Versions[len(a.Versions)-1].Version - 1, m.Key, p.listing}.token()
	}
	return a, nil
}
