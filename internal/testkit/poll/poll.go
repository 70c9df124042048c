// Package poll lets a test wait for a state that nothing signals.
//
// A wait ends as soon as its condition holds. Its timeout only keeps a broken test from hanging, so
// it must be far longer than a loaded machine needs. The condition runs on the caller's goroutine,
// and may fail the test itself.
package poll

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// The pause between two attempts doubles, so that a short wait ends promptly and a long wait uses
// little CPU.
const (
	pauseFirst = time.Millisecond
	pauseMax   = 50 * time.Millisecond
)

// Within is the timeout of a wait. An attempt that is in progress is not interrupted.
type Within time.Duration

const byDefault = Within(time.Minute)

// Until is Within.Until with a timeout of one minute.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	byDefault.Until(t, what, holds)
}

// NoError is Within.NoError with a timeout of one minute.
func NoError(t testing.TB, what string, try func() error) {
	t.Helper()
	byDefault.NoError(t, what, try)
}

// Until waits until holds returns true, and fails the test at the timeout.
func (w Within) Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if err := w.Wait(holds); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// NoError waits until try returns nil, and fails the test with the last error at the timeout.
func (w Within) NoError(t testing.TB, what string, try func() error) {
	t.Helper()
	if err := w.Retry(try); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

var errFalse = errors.New("the condition does not hold")

// Wait is like Until, but returns an error at the timeout.
func (w Within) Wait(holds func() bool) error {
	return w.Retry(func() error {
		if holds() {
			return nil
		}
		return errFalse
	})
}

// Retry is like NoError, but returns an error that wraps the last one at the timeout.
func (w Within) Retry(try func() error) error {
	deadline := time.Now().Add(time.Duration(w))
	for pause := pauseFirst; ; pause = min(2*pause, pauseMax) {
		err := try()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v: %w", time.Duration(w), err)
		}
		time.Sleep(pause)
	}
}
