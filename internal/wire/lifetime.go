package wire

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// The flags of kv.ExpiryOptions. Their byte ends a read, scan or feed, unless it would be zero.
const (
	expiryLifetimes = 1
	expiryPresent   = 2
	expiryFinal     = 4
)

// writeLife is added to the kind of a write that ends with its kv.LifeChange.
const writeLife = 8

func appendExpiryOptions(b []byte, o kv.ExpiryOptions) []byte {
	if o == (kv.ExpiryOptions{}) {
		return b
	}
	return append(b, flag(o.Lifetimes, expiryLifetimes)|flag(o.Present, expiryPresent)|flag(o.Final, expiryFinal))
}

func (r *reader) expiryOptions() kv.ExpiryOptions {
	if len(r.Rest()) == 0 {
		return kv.ExpiryOptions{}
	}
	flags := r.flags(expiryLifetimes | expiryPresent | expiryFinal)
	if flags == 0 {
		r.fail()
	}
	return kv.ExpiryOptions{
		Lifetimes: flags&expiryLifetimes != 0, Present: flags&expiryPresent != 0, Final: flags&expiryFinal != 0,
	}
}

func hasLifetimes(rows []kv.Row) bool {
	for i := range rows {
		if rows[i].Life != nil {
			return true
		}
	}
	return false
}

// appendRowLifetime appends nothing if l is nil.
func appendRowLifetime(b []byte, l *kv.RowLifetime) []byte {
	if l == nil {
		return b
	}
	return binary.AppendUvarint(kv.AppendLifetime(b, l.Lifetime), uint64(l.Ends))
}

// rowLifetime reads a lifetime if one is present.
func (r *reader) rowLifetime(present bool) *kv.RowLifetime {
	if !present {
		return nil
	}
	return &kv.RowLifetime{Lifetime: kv.ReadLifetime(&r.Reader), Ends: kv.Timestamp(r.Uvarint())}
}
