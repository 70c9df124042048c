package mvcc

import (
	"errors"
	"os"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// wrapError converts a Pebble or filesystem error into a kv.Error, with what describing the
// operation. It returns nil and kv.Error values unchanged.
func wrapError(what string, err error) error {
	if err == nil {
		return nil
	}
	var known *kv.Error
	if errors.As(err, &known) {
		return known
	}
	var bad *unreadable
	switch {
	case errors.As(err, &bad), pebble.IsCorruptionError(err):
		text, _, _ := strings.Cut(err.Error(), "\n") // further lines hold Pebble's internal details
		return kv.Errorf(kv.Corruption, "%s: %s: damaged data is never served; replace the replicas on this store",
			what, text)
	case noSpace(err):
		return kv.Errorf(kv.DiskFull, "%s: %v: free space on the disk of the data directory, or raise its quota",
			what, err)
	case resourceShortage(err):
		return kv.Errorf(kv.Unavailable, "%s: %v", what, err).
			WithRemedy(": raise the process's limits on open files (ulimit -n) and memory, then try again")
	case errors.Is(err, pebble.ErrClosed), errors.Is(err, os.ErrClosed):
		return kv.Errorf(kv.Closed, "%s: the store is closed", what)
	}
	return kv.Errorf(kv.Internal, "%s: %v", what, err)
}

// noSpace reports whether err means that the disk is full or a disk quota is exceeded. It excludes
// EFBIG (file too large) and EROFS (read-only filesystem), because freeing space would not fix
// them.
func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// resourceShortage reports whether err is a transient failure, such as a lack of file descriptors
// or memory, that does not indicate a disk problem.
func resourceShortage(err error) bool {
	shortages := [...]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR}
	for _, e := range shortages {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// unknownFormat returns the error for an unknown format or kind byte. The data has passed its
// checksums, so a value above newest is attributed to a newer release. Any other value is
// corruption.
func unknownFormat(what string, found, newest byte) error {
	if found > newest {
		return kv.Newer("%s is %d, but this binary supports only values up to %d", what, found, newest)
	}
	return kv.Errorf(kv.Corruption, "%s has the invalid value %d; replace this replica", what, found)
}
