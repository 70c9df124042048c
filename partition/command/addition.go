package command

import (
	"encoding/binary"
	"math"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// Addition is the value of an add lock (rule F10). It is stored as three 8-byte numbers, followed by
// the mode and the lifetime unless the mode is kv.LifeDefault.
type Addition struct {
	Delta    int64
	Min, Max int64 // inclusive bounds on the key's value before the addition
	Life     kv.LifeChange
}

const additionBytes = 24

// AdditionOf returns the Addition of a WriteAdd whose condition, if any, is ExpectBetween.
func AdditionOf(w *kv.Write) Addition {
	if w.Expect.Kind == kv.ExpectBetween {
		return Addition{w.Delta, w.Expect.Min, w.Expect.Max, w.Life}
	}
	return Addition{w.Delta, math.MinInt64, math.MaxInt64, w.Life}
}

// Encode returns the stored form of a.
func (a Addition) Encode() []byte {
	b := make([]byte, 0, additionBytes)
	for _, n := range [...]int64{a.Delta, a.Min, a.Max} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	if a.Life.Mode == kv.LifeDefault {
		return b
	}
	return kv.AppendLifetime(append(b, byte(a.Life.Mode)), a.Life.Lifetime)
}

// DecodeAddition is the inverse of Addition.Encode.
func DecodeAddition(b []byte) (Addition, error) {
	r := codec.NewReader(b)
	a := Addition{Delta: int64(r.Uint64()), Min: int64(r.Uint64()), Max: int64(r.Uint64())}
	if len(r.Rest()) > 0 {
		a.Life = kv.LifeChange{Mode: kv.LifeMode(r.Byte()), Lifetime: kv.ReadLifetime(&r)}
		if a.Life.Mode != kv.LifeSet && a.Life.Mode != kv.LifeKeep {
			r.Fail("invalid mode")
		}
	}
	if !r.Done() {
		return Addition{}, kv.Errorf(kv.Corruption, "cannot decode the %d bytes of an add lock; replace this replica", len(b))
	}
	return a, nil
}
