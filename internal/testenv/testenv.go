// Package testenv keeps the way a test was started from reaching the processes that the test starts.
package testenv

import (
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// RestoreSignals gives child processes the default action for SIGHUP and SIGINT, which nohup and a
// shell's background jobs ignore. A child inherits an ignored signal but not a handler, so this
// process goes on ignoring them by means of a handler that does nothing.
func RestoreSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// IsSetting reports whether kvd or kvcli would act on an entry of the environment: their own
// variables, those of a service manager, and the limits of Go's garbage collector.
func IsSetting(entry string) bool {
	prefixes := []string{"KVD_", "NOTIFY_SOCKET=", "WATCHDOG_", "GOGC=", "GOMEMLIMIT="}
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(entry, p) })
}
