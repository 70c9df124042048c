package sim

import (
	crand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
)

// entropy replaces crypto/rand.Reader while a World runs, because raft v3.7 offers no other way to
// control its election jitter.
type entropy struct{ source *rand.ChaCha8 }

func (e entropy) Read(b []byte) (int, error) { return e.source.Read(b) }

// seedEntropy replaces the process's source of random bytes until the returned function is called.
// No other code in the process may generate secrets in the meantime.
func seedEntropy(seed uint64) (restore func()) {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	old := crand.Reader
	crand.Reader = entropy{rand.NewChaCha8(key)}
	return func() { crand.Reader = old }
}
