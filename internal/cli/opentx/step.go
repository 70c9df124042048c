package opentx

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// step is one command of a transaction.
type step struct {
	keyspace string // empty for the transaction's initial keyspace
	name     string // the command and its key or range
	run      func(ctx context.Context, tx *client.Tx) (shown, error)
	first    shown
}

// shown is a comparable summary of a command's result. It covers keys and values but not versions,
// because a value that was rewritten unchanged is the same to the user.
type shown struct {
	text string
	sum  [sha256.Size]byte // hash of the full result
}

// in returns tx bound to keyspace, or tx itself if keyspace is empty.
func in(tx *client.Tx, keyspace string) *client.Tx {
	if keyspace == "" {
		return tx
	}
	return tx.In(keyspace)
}

// again replays the step in tx, and fails unless it has the result that the user saw.
func (x *step) again(ctx context.Context, tx *client.Tx) error {
	now, err := x.run(ctx, in(tx, x.keyspace))
	change := ""
	switch {
	case kv.KindOf(err) == kv.Expectation:
		change = "succeeded before but would fail now"
	case err != nil:
		return err
	case now == x.first:
		return nil
	default:
		change = fmt.Sprintf("returned %s before but returns %s now", x.first.text, describe(now, x.first))
	}
	return kv.Errorf(kv.Expectation, "%s %s, so the later commands were not run: rollback and begin again", x.name, change)
}

// describe returns the text of a replayed command's result, or "different data" if that text is the
// same as for the original result.
func describe(now, before shown) string {
	if now.text == before.text {
		return "different data"
	}
	return now.text
}

// valueShownMax is the size in bytes of the longest value that a message quotes.
const valueShownMax = 64

// shownValue summarizes the result of reading one key. A missing key is a result, not an error.
func shownValue(p client.Pair, err error) (shown, error) {
	if errors.Is(err, client.ErrNotFound) {
		return shown{text: "nothing"}, nil
	}
	if err != nil {
		return shown{}, err
	}
	text := literal.Format(p.Value)
	if len(p.Value) > valueShownMax {
		text = fmt.Sprintf("a value of %d bytes", len(p.Value))
	}
	return shown{text: text, sum: sha256.Sum256(p.Value)}, nil
}

// rowsSum accumulates the count and hash of a scan's rows.
type rowsSum struct {
	count int
	bytes bytes.Buffer
	sum   [sha256.Size]byte
}

// add chains a row into the hash. The key's length keeps rows apart that differ only in where the
// key ends.
func (r *rowsSum) add(p client.Pair) {
	r.count++
	r.bytes.Reset()
	r.bytes.Write(r.sum[:])
	r.bytes.Write(binary.AppendUvarint(nil, uint64(len(p.Key))))
	r.bytes.Write(p.Key)
	r.bytes.Write(p.Value)
	r.sum = sha256.Sum256(r.bytes.Bytes())
}

func (r *rowsSum) shown() shown {
	text := fmt.Sprintf("%d rows", r.count)
	if r.count == 1 {
		text = "1 row"
	}
	return shown{text: text, sum: r.sum}
}
