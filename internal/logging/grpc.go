package logging

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/grpclog"
)

// grpcLogger adapts a logger to grpclog.LoggerV2. It lowers the level of gRPC's warnings and
// informational messages, because they concern single connections and the affected callers receive
// the errors anyway.
type grpcLogger struct {
	to      hclog.Logger
	atFatal func()
}

var _ grpclog.LoggerV2 = grpcLogger{}

func (l grpcLogger) say(level hclog.Level, text string) { l.to.Log(level, strings.TrimSpace(text)) }

// V reports whether messages of the given verbosity are logged.
func (l grpcLogger) V(detail int) bool { return detail <= 0 || l.to.IsTrace() }

// Info logs at trace level.
func (l grpcLogger) Info(args ...any) { l.say(hclog.Trace, fmt.Sprint(args...)) }

// Infoln logs at trace level.
func (l grpcLogger) Infoln(args ...any) { l.say(hclog.Trace, fmt.Sprintln(args...)) }

// Infof logs at trace level.
func (l grpcLogger) Infof(format string, args ...any) {
	l.say(hclog.Trace, fmt.Sprintf(format, args...))
}

// Warning logs at debug level.
func (l grpcLogger) Warning(args ...any) { l.say(hclog.Debug, fmt.Sprint(args...)) }

// Warningln logs at debug level.
func (l grpcLogger) Warningln(args ...any) { l.say(hclog.Debug, fmt.Sprintln(args...)) }

// Warningf logs at debug level.
func (l grpcLogger) Warningf(format string, args ...any) {
	l.say(hclog.Debug, fmt.Sprintf(format, args...))
}

// Error logs at error level.
func (l grpcLogger) Error(args ...any) { l.say(hclog.Error, fmt.Sprint(args...)) }

// Errorln logs at error level.
func (l grpcLogger) Errorln(args ...any) { l.say(hclog.Error, fmt.Sprintln(args...)) }

// Errorf logs at error level.
func (l grpcLogger) Errorf(format string, args ...any) {
	l.say(hclog.Error, fmt.Sprintf(format, args...))
}

// Fatal logs at error level and calls atFatal. gRPC exits the process when Fatal returns.
func (l grpcLogger) Fatal(args ...any) {
	l.Error(args...)
	l.atFatal()
}

// Fatalln is like Fatal.
func (l grpcLogger) Fatalln(args ...any) { l.Fatal(fmt.Sprintln(args...)) }

// Fatalf is like Fatal.
func (l grpcLogger) Fatalf(format string, args ...any) { l.Fatal(fmt.Sprintf(format, args...)) }
