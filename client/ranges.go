package client

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// empty reports whether the range contains no key.
func (r Range) empty() bool { return len(r.End) != 0 && bytes.Compare(r.Start, r.End) >= 0 }

// checkDeletion refuses a range that an unset variable may have widened.
func (r Range) checkDeletion() *kv.Error {
	switch {
	case r.Start == nil && r.End == nil:
		return kv.Errorf(kv.Invalid, "the range to delete has no bounds: pass All() to delete every key")
	case r.Start != nil && len(r.Start) == 0, r.End != nil && len(r.End) == 0:
		return kv.Errorf(kv.Invalid,
			"the prefix or a bound of the range to delete is empty: pass nil for an open side, or All() for every key")
	}
	return nil
}

// span returns the range as a span of user keys.
func (r Range) span() kv.Span { return kv.Span{Start: r.Start, End: r.End} }
