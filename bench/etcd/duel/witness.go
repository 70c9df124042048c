package main

import (
	"sync"

	"github.com/kvd-db/kvd/bench"
)

// witness wraps a target and keeps the message of the first error of each kind, because package
// bench only counts errors.
type witness struct {
	bench.Target
	mu    sync.Mutex
	first map[string]string // by kind
}

func newWitness(t bench.Target) *witness { return &witness{Target: t, first: map[string]string{}} }

// Unwrap implements bench.Wrapper.
func (w *witness) Unwrap() bench.Target { return w.Target }

// Describe implements bench.Describer.
func (w *witness) Describe() bench.Description {
	if d, ok := w.Target.(bench.Describer); ok {
		return d.Describe()
	}
	return bench.Description{}
}

// ErrorKind implements bench.Classifier.
func (w *witness) ErrorKind(err error) string {
	kind := bench.ErrorKind(w.Target, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.first[kind]; !ok {
		w.first[kind] = err.Error()
	}
	return kind
}

// said returns the message of the first error of a kind.
func (w *witness) said(kind string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.first[kind]
}
