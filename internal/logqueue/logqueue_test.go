package logqueue

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, batches := New[string](3), make(chan Batch[string])
		go q.Deliver(func(b Batch[string]) { batches <- b })
		add := func(item string, fits bool) {
			t.Helper()
			if q.Add(item, len(item)) != fits {
				t.Errorf("Add(%q) did not return %t", item, fits)
			}
			synctest.Wait()
		}
		expect := func(want Batch[string]) {
			t.Helper()
			if got := <-batches; !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
			synctest.Wait()
		}
		add("aa", true)
		add("b", true)
		add("c", false) // the batch that is being delivered still counts
		expect(Batch[string]{Items: []string{"aa"}})
		add("d", true)
		q.Close(time.Second)
		q.Close(time.Second)
		add("e", false)
		expect(Batch[string]{Items: []string{"b"}, Dropped: 1})
		expect(Batch[string]{Items: []string{"d"}, Dropped: 1, Last: true})
		<-q.Done()
	})
}
