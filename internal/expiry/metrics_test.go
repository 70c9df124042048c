package expiry

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestLongBacklogIsAProblem(t *testing.T) {
	s := NewService()
	s.Report(0, nil, nil, time.Second)
	s.Report(1, nil, nil, time.Hour)
	if all := s.Problems(); len(all) != 1 || all[0].Sort != kv.ProblemBacklogs {
		t.Errorf("one event loop is an hour late, and the problems are %v", all)
	}
	s.Report(1, nil, nil, 0)
	if all := s.Problems(); len(all) != 0 {
		t.Errorf("it has caught up, and the problems are %v", all)
	}
}
