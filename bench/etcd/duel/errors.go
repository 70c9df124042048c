package main

import (
	"sync"

	"github.com/kvd-db/kvd/bench"
)

// errorRecorder wraps a target and keeps the message of the first error of each kind, because package
// bench only counts errors.
type errorRecorder struct {
	bench.Target
	mu    sync.Mutex
	first map[string]string // by kind
}

func newErrorRecorder(t bench.Target) *errorRecorder {
	return &errorRecorder{Target: t, first: map[string]string{}}
}

// Unwrap implements bench.Wrapper.
func (w *errorRecorder) Unwrap() bench.Target { return w.Target }

// Describe implements bench.Describer.
func (w *errorRecorder) Describe() bench.Description {
	if d, ok := w.Target.(bench.Describer); ok {
		return d.Describe()
	}
	return bench.Description{}
}

// ErrorKind implements bench.Classifier.
func (w *errorRecorder) ErrorKind(err error) string {
	kind := bench.ErrorKind(w.Target, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.first[kind]; !ok {
		w.first[kind] = err.Error()
	}
	return kind
}

// message returns the message of the first error of a kind.
func (w *errorRecorder) message(kind string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.first[kind]
}
