package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// WitnessName is the name of the file that holds a witness.State.
const WitnessName = "witness"

// Witness is the witness.State of a data directory. It is safe for concurrent use.
type Witness struct {
	path string

	mu    sync.Mutex // guards state; never held during I/O
	state witness.State

	saving sync.Mutex // guards saved, and serializes writes of the file
	saved  []byte
}

// load reads the file, which directories of earlier releases lack.
func (w *Witness) load() (err error) {
	if w.saved, err = os.ReadFile(w.path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return kv.Errorf(kv.Internal, "cannot read %s: %v", w.path, err)
	}
	if w.state, err = witness.Decode(w.saved); err != nil {
		return kv.Errorf(kv.Corruption,
			"the file %s is damaged (%s); start this node with an empty directory, and it joins as a new node; if its data is needed for kvd recover, delete only that file, which records whether the directory may still vote",
			w.path, kv.AsError(err).Quote())
	}
	return nil
}

// Use calls f, which may change the state in memory.
func (w *Witness) Use(f func(*witness.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.state)
}

// Save returns once the state is durable. It encodes the state only once it holds w.saving, so a
// slower call cannot overwrite the file with an older state.
func (w *Witness) Save() error {
	w.saving.Lock()
	defer w.saving.Unlock()
	var encoded []byte
	w.Use(func(s *witness.State) { encoded = s.Encode() })
	if bytes.Equal(encoded, w.saved) {
		return nil
	}
	if err := durable.WriteFile(w.path, encoded); err != nil {
		return kv.Errorf(kv.Internal, "cannot write %s: %v; free some space or repair the disk, then restart",
			w.path, err)
	}
	w.saved = encoded
	return nil
}
