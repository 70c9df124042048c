package main

import (
	"sync"

	"github.com/kvd-db/kvd/internal/load"
)

// errorRecorder wraps a target and keeps the message of the first error of each kind, because package
// bench only counts errors.
type errorRecorder struct {
	load.Target
	mu    sync.Mutex
	first map[string]string // by kind
}

func newErrorRecorder(t load.Target) *errorRecorder {
	return &errorRecorder{Target: t, first: map[string]string{}}
}

// Unwrap implements load.Wrapper.
func (w *errorRecorder) Unwrap() load.Target { return w.Target }

// Describe implements load.Describer.
func (w *errorRecorder) Describe() load.Description {
	if d, ok := w.Target.(load.Describer); ok {
		return d.Describe()
	}
	return load.Description{}
}

// ErrorKind implements load.Classifier.
func (w *errorRecorder) ErrorKind(err error) string {
	kind := load.ErrorKind(w.Target, err)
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
