package certs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestStartingNodeAdmitsFewClients runs on the fake clock of synctest.
func TestStartingNodeAdmitsFewClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 100
		a := NewAcceptor(nil)
		started := a.Starting()
		var admitted atomic.Int32
		for range crowd {
			go func() {
				a.awaitTurn(nil)
				admitted.Add(1)
			}()
		}
		expect := func(when string, want int32) {
			if synctest.Wait(); admitted.Load() != want {
				t.Errorf("%s: %d clients were admitted, want %d", when, admitted.Load(), want)
			}
		}
		expect("at once", startingBurst)
		time.Sleep(2 * startingEvery)
		expect("after two intervals", startingBurst+2)
		started()
		expect("after the start", crowd)
	})
}
