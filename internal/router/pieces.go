package router

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// ReadPieces reads a revision that is too large for one response (rule R36), and passes its changes to
// each, in key order. ask sends a request to the keyspace. Sorting by the ranks restores the order of
// the transaction.
func ReadPieces(
	omitted *kv.RevisedAnswer,
	ask func(*kv.Changes) (*kv.RevisedAnswer, error),
	each func(rank uint64, c *kv.Change) error,
) error {
	revision, rest := omitted.Revision, *omitted.Omitted
	var read uint32 // breaks ties between positions; a revision has far fewer than 2^32 changes
	for {
		a, err := ask(&kv.Changes{Keys: kv.Keys{Key: rest.Start, End: rest.End}, After: revision - 1, Piece: true})
		if err != nil {
			return err
		}
		if a.Revision != revision {
			return kv.Errorf(kv.Unavailable, "the node that responded does not have revision %d yet", revision).
				WithRemedy("; try again")
		}
		for i := range a.Changes {
			c := &a.Changes[i]
			if err := each(uint64(c.Position)<<32|uint64(read), c); err != nil {
				return err
			}
			read++
		}
		if a.Result.Resume == nil {
			return nil
		}
		rest.Start = bytes.Clone(a.Result.Resume) // do not retain the piece
	}
}
