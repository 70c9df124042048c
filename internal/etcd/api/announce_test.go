package api

import (
	"context"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// fullStore refuses everything.
type fullStore struct{}

func (fullStore) Ask(context.Context, *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	return nil, kv.Errorf(kv.DiskFull, "full")
}

func TestRefusedAnnouncementIsReported(t *testing.T) {
	reported := make(chan *kv.Error, 1)
	s := New(Options{Keyspace: 9, URL: "http://here", Store: fullStore{}, ReportRetry: func(_ string, err *kv.Error) {
		select {
		case reported <- err:
		default:
		}
	}})
	defer s.Close()
	select {
	case err := <-reported:
		if err == nil || err.Kind != kv.DiskFull {
			t.Errorf("reported: %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("nothing was reported")
	}
}
