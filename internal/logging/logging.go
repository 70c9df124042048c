// Package logging routes all log output of a node's process to one hclog.Logger, which the
// server-side packages use directly. Libraries with their own logger interface get an adapter:
//
//	slog and the standard log package ─► slog.go
//	gRPC                              ─► grpc.go
//	the storage engine                ─► engine.go
//
// Package client is meant for other programs and takes a slog.Logger. The deterministic packages do
// not log; they return the events worth logging to their caller.
package logging

import (
	stdlog "log"
	"log/slog"
	"os"
	"strings"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/grpclog"
)

// Adopt redirects the global loggers of gRPC and of the standard packages log and slog, which
// net/http uses, to log. gRPC exits the process after a fatal error; atFatal runs just before that.
func Adopt(log hclog.Logger, atFatal func()) {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	slog.SetDefault(Slog(log))
	// Go's dump of HTTP/2 frames is too large for the log's queue, and tools expect its usual form.
	if strings.Contains(os.Getenv("GODEBUG"), "http2debug=2") {
		stdlog.SetOutput(os.Stderr)
	}
	grpclog.SetLoggerV2(grpcLogger{log.Named("grpc"), atFatal})
}
