package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Scripts depend on these exit codes, so they must not change.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitConflict    = 4
	exitUnavailable = 5
	exitAmbiguous   = 6
	exitDenied      = 7
	exitTimeout     = 124
	exitInterrupted = interrupt.ExitCode
)

// exitCodes maps every error kind to an exit code.
var exitCodes = map[kv.Kind]int{
	kv.Internal: exitError, kv.Invalid: exitUsage, kv.NotFound: exitNotFound,
	kv.Exists: exitConflict, kv.Limit: exitError,
	kv.NotLeader: exitUnavailable, kv.WrongPartition: exitUnavailable, kv.StaleTerm: exitUnavailable,
	kv.Conflict: exitConflict, kv.Expectation: exitConflict, kv.Expired: exitAmbiguous, kv.Aborted: exitConflict,
	kv.Unavailable: exitUnavailable, kv.Ambiguous: exitAmbiguous, kv.TooOld: exitError, kv.Future: exitError,
	kv.Corruption: exitError, kv.Timeout: exitTimeout, kv.Canceled: exitInterrupted, kv.Denied: exitDenied,
	kv.DiskFull: exitError, kv.Closed: exitError, kv.TooNew: exitError, kv.NoLease: exitNotFound,
}

// exitCode returns the exit code for err, or exitOK if err is nil.
func exitCode(err error) int {
	if err == nil {
		return exitOK
	}
	var own *programError
	if errors.As(err, &own) {
		return own.code
	}
	var e *kv.Error
	if errors.As(err, &e) {
		if code, ok := exitCodes[e.Kind]; ok {
			return code
		}
	}
	return exitError
}

// explain formats err as a single line that gives the cause and the remedy.
func explain(err error) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' {
			return ' '
		}
		return r
	}, string(output.Harmless([]byte(errorText(err)))))
}

func errorText(err error) string {
	if !errors.As(err, new(*kv.Error)) {
		return err.Error()
	}
	e := translate(err)
	text := e.Message
	if text == "" {
		text = e.Kind.String()
	}
	if key := userKey(e); key != nil {
		text = literal.FormatKey(key) + ": " + text
	}
	if r := remedy(err, e); r != "" {
		text += "; " + r
	}
	var elsewhere *targetError
	if errors.As(err, &elsewhere) {
		// Nodes suggest commands too, and cannot know the target. This changes only what is printed.
		text = suggested.ReplaceAllStringFunc(text, func(command string) string {
			return command + " --target " + forShell(elsewhere.target)
		})
	}
	return text
}

// targetError wraps an error from a cluster selected with --target, so that commands suggested in
// the message can include the same --target.
type targetError struct {
	cause  error
	target string
}

func (e *targetError) Error() string { return e.cause.Error() }

// Unwrap returns the underlying error.
func (e *targetError) Unwrap() error { return e.cause }

var (
	suggested = regexp.MustCompile(`kvcli (outcome \S+|status|check|keyspace list|nodes|partitions|operators|events|holders|(drain|decommission) \d+)`)
	shellWord = regexp.MustCompile(`^[\w.,:/-]+$`)
)

// forShell quotes s, if necessary, so that a shell reads it as one word.
func forShell(s string) string {
	if shellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// userKey returns the key of an error that translate or withKey has given a user key, and nil for other
// errors. Those carry keys in the cluster's internal encoding, which would confuse users.
func userKey(e *kv.Error) []byte {
	switch e.Kind {
	case kv.NotFound, kv.Expectation, kv.Ambiguous:
		return e.Key
	}
	return nil
}

// remedy returns advice to append to an error whose own message has none, or "".
func remedy(err error, e *kv.Error) string {
	var refused *refusedError
	errors.As(err, &refused)
	switch e.Kind {
	case kv.Expectation:
		if e.Actual != nil {
			return fmt.Sprintf("the current version is %d: read the key and try again", uint64(e.Actual.Version))
		}
		return "nothing was written"
	case kv.Conflict, kv.Aborted:
		if refused != nil && refused.open {
			return "nothing was written: use retry to run the transaction's commands again, or rollback to abandon it"
		}
		return "nothing was written, try again"
	case kv.Ambiguous:
		var a *client.AmbiguousError
		if errors.As(err, &a) && a.Token != "" {
			return fmt.Sprintf("%s may or may not have been written; to find out, run: kvcli outcome %s", a.ID, a.Token)
		}
	case kv.Unavailable, kv.NotLeader, kv.WrongPartition, kv.StaleTerm:
		var stale *client.StaleError
		if errors.As(err, &stale) { // the message already says what kvcli status would
			return "try again once the core has a leader"
		}
		return "nothing was changed, try again; kvcli status shows what is wrong with the cluster"
	case kv.Timeout:
		if refused != nil {
			return "nothing was written: raise --timeout, or see kvcli status"
		}
		return "raise --timeout, or see kvcli status"
	case kv.Corruption:
		return "find the damaged replica with kvcli check"
	case kv.TooOld:
		if errors.Is(err, errWatchLost) {
			return "run the watch with --initial, and without --from"
		}
		return "read a newer state"
	}
	return ""
}

// usage returns a usage error, which results in exit code 2.
func usage(format string, args ...any) error { return kv.Errorf(kv.Invalid, format, args...) }
