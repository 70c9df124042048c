package certs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlotsGoToTheBegunAndThenToTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slots
		served := make(chan string, 4)
		for _, name := range []string{"old", "begun", "new", "impatient"} {
			patience := time.Hour
			if name == "impatient" {
				patience = time.Second
			}
			go func() {
				if s.acquire(name == "begun", time.Now().Add(patience), nil) == nil {
					served <- name
				}
			}()
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		for _, want := range []string{"begun", "new", "old"} {
			s.release()
			synctest.Wait()
			if got := <-served; got != want || len(served) > 0 {
				t.Errorf("one slot has served %s and %d more, want %s", got, len(served), want)
			}
		}
	})
}
