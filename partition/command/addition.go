package command

import (
	"encoding/binary"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// Addition is the value of an add lock (rule F10). It is stored as three 8-byte numbers.
type Addition struct {
	Delta    int64
	Min, Max int64 // inclusive bounds on the key's value before the addition
}

const additionBytes = 24

// AdditionOf returns the Addition of a WriteAdd whose condition, if any, is ExpectBetween.
func AdditionOf(w *kv.Write) Addition {
	if w.Expect.Kind == kv.ExpectBetween {
		return Addition{w.Delta, w.Expect.Min, w.Expect.Max}
	}
	return Addition{w.Delta, math.MinInt64, math.MaxInt64}
}

// Encode returns the stored form of a.
func (a Addition) Encode() []byte {
	b := make([]byte, 0, additionBytes)
	for _, n := range [...]int64{a.Delta, a.Min, a.Max} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return b
}

// DecodeAddition is the inverse of Addition.Encode.
func DecodeAddition(b []byte) (Addition, error) {
	if len(b) != additionBytes {
		return Addition{}, kv.Errorf(kv.Corruption,
			"the value of an add lock has %d bytes instead of %d; replace this replica", len(b), additionBytes)
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return Addition{at(0), at(1), at(2)}, nil
}
