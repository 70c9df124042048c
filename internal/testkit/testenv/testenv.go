// Package testenv connects tests with the environment in which they were started. It keeps their
// child processes from inheriting its ignored signals and its variables, and skips long tests on
// request.
package testenv

import (
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// RestoreSignals gives child processes the default action for SIGHUP and SIGINT, which are ignored
// under nohup and in a shell's background jobs. A child inherits an ignored signal but not a
// handler, so this process installs a handler that does nothing instead of ignoring them.
func RestoreSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// IsSetting reports whether a NAME=value environment entry affects kvd or kvcli. That is true of
// their own variables, those of a service manager, and those of Go's garbage collector.
func IsSetting(entry string) bool {
	prefixes := []string{"KVD_", "NOTIFY_SOCKET=", "WATCHDOG_", "GOGC=", "GOMEMLIMIT="}
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(entry, p) })
}
