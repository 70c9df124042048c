package mvcc

import (
	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// decoded returns a Corruption error unless r has consumed exactly its input without an error.
func decoded(r *codec.Reader, what string) error {
	if !r.Done() {
		return kv.Errorf(kv.Corruption, "cannot decode %s; replace this replica", what)
	}
	return nil
}
