package server

import (
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Asker is the first release's name for kv.Caller.
//
// Deprecated: Use kv.Caller.
type Asker = kv.Caller

// Submission is the first release's name for kv.Submission.
//
// Deprecated: Use kv.Submission.
type Submission = kv.Submission

// Backend is the first release's name for router.Backend.
//
// Deprecated: Use router.Backend.
type Backend = router.Backend

// Plain is the first release's name for Protocols.
//
// Deprecated: Use Protocols.
func (s *Server) Plain() mux.Protocols { return s.Protocols() }
