package mvcc

import (
	"errors"
	"os"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// wrapError turns an error of Pebble or of the filesystem into a kv.Error. what names the
// operation. nil stays nil, and a kv.Error stays as it is.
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
		text, _, _ := strings.Cut(err.Error(), "\n") // Pebble's details are for its own ears
		return kv.Errorf(kv.Corruption, "%s: %s: what is damaged is never served; replace the replicas on this store", what, text)
	case noSpace(err):
		return kv.Errorf(kv.DiskFull, "%s: %v: free space on the disk of the data directory, or raise its quota", what, err)
	case resourceShortage(err):
		return kv.Errorf(kv.Unavailable, "%s: %v: try again, and let the process have more open files (ulimit -n) and memory", what, err)
	case errors.Is(err, pebble.ErrClosed), errors.Is(err, os.ErrClosed):
		return kv.Errorf(kv.Closed, "%s: the store is closed", what)
	}
	return kv.Errorf(kv.Internal, "%s: %v", what, err)
}

// noSpace reports whether a write found no room, on the disk or within a quota. A file that may not grow any more (EFBIG) and a
// disk that takes no writes at all (EROFS) are no such thing: to free space would not help.
func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// tooFew reports whether the process or the machine has too little of something at the moment: that says nothing of the disk.
func resourceShortage(err error) bool {
	for _, e := range [...]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// unknownFormat is the error for a byte that says what a stored value means, a format or a kind. Checksums
// have held: one above those that this program knows is a newer program's, and no damage.
func unknownFormat(what string, found, newest byte) error {
	if found > newest {
		return kv.Newer("%s is %d, and this program knows those up to %d", what, found, newest)
	}
	return kv.Errorf(kv.Corruption, "%s is %d, which has no meaning: replace this replica", what, found)
}
