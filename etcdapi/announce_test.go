package etcdapi

import (
	"context"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// fullStore refuses everything, and passes on what is reported.
type fullStore struct{ report func(*kv.Error) }

func (fullStore) Ask(context.Context, *kv.Revised) (*kv.Response, *kv.Error) {
	return nil, kv.Errorf(kv.DiskFull, "full")
}

func (s fullStore) ReportRetry(_ string, err *kv.Error) { s.report(err) }

func TestRefusedAnnouncementIsReported(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), kv.RequestTimeoutDefault)
	defer cancel()
	var reported *kv.Error
	s := &Server{options: Options{URL: "http://here", Store: fullStore{func(err *kv.Error) {
		reported = err
		cancel()
	}}}}
	if s.announce(ctx); reported == nil || reported.Kind != kv.DiskFull {
		t.Errorf("reported: %v", reported)
	}
}
