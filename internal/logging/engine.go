package logging

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

// Engine adapts a logger to the interface that the storage engine expects.
type Engine struct {
	To   hclog.Logger
	Fail func(error) // reports a fatal error to the host
}

// Infof logs the engine's informational messages at debug level.
func (l Engine) Infof(format string, args ...any) { l.To.Debug(fmt.Sprintf(format, args...)) }

// Errorf logs an error that the engine can recover from.
func (l Engine) Errorf(format string, args ...any) { l.To.Error(fmt.Sprintf(format, args...)) }

// Fatalf reports a fatal error through Fail. The engine must not continue, so Fatalf blocks the
// calling goroutine until the process exits.
func (l Engine) Fatalf(format string, args ...any) {
	l.Fail(kv.Errorf(kv.Internal, "fatal storage engine error: %s", fmt.Sprintf(format, args...)))
	select {}
}
