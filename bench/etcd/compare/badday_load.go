package main

import (
	"context"
	"log"
	"sync"
	"sync/atomic"
	"time"
)

const (
	writesPerSecond = 60
	writesPerRead   = 3
	// requestDeadline matches the request timeout of the Kubernetes API server.
	requestDeadline = 34 * time.Second
	// failurePause is the pause of a closed loop after a failed write.
	failurePause = 100 * time.Millisecond
)

// request records a read or write. The load never retries a request.
type request struct {
	span
	number int // the write's number; for a read, that of the write it checks
	read   bool
	err    error
	wrong  bool // a conditional write found its key, or a read did not
}

// traffic sends the requests of one client library and records them.
type traffic struct {
	name    string
	group   sync.WaitGroup
	stopped atomic.Bool

	mu       sync.Mutex
	client   loadClient
	writes   int // writes started so far; numbers start at 1
	inFlight map[*request]bool
	done     []request
	newest   request // the acknowledged write that began last

	applied map[int]int // read back at the end
	resumed []float64   // seconds until each client of a crowd could write, ascending
}

func newTraffic(name string, c loadClient) *traffic {
	return &traffic{name: name, client: c, inFlight: map[*request]bool{}}
}

// start runs the given number of workers in a closed loop. If workers is 0, it sends requests at a
// fixed rate, and only the deadline bounds the number in flight.
func (l *traffic) start(ctx context.Context, workers int) {
	running := func() bool { return ctx.Err() == nil && !l.stopped.Load() }
	for range workers {
		l.group.Go(func() {
			for running() {
				if !l.write(ctx, nil) {
					pause(ctx, failurePause)
				}
			}
		})
	}
	if workers > 0 {
		return
	}
	l.group.Go(func() {
		// A ticker drops the ticks that a starved driver misses. Catching up in bursts would starve it
		// further.
		tick := time.NewTicker(time.Second / writesPerSecond)
		defer tick.Stop()
		for n := 1; running(); n++ {
			l.group.Go(func() { l.write(ctx, nil) })
			if n%writesPerRead == 0 {
				l.group.Go(func() { l.read(ctx) })
			}
			<-tick.C
		}
	})
}

// use sends all further requests through another client.
func (l *traffic) use(c loadClient) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.client = c
}

// write sends the next write and reports whether it was acknowledged. If c is nil, it uses the
// load's client.
func (l *traffic) write(ctx context.Context, c loadClient) bool {
	ctx, cancel := context.WithTimeout(ctx, requestDeadline)
	defer cancel()
	q, own := l.begin(false)
	if c == nil {
		c = own
	}
	wrong, err := c.write(ctx, q.number)
	l.end(q, wrong, err)
	return err == nil
}

// read checks that the newest acknowledged write is visible.
func (l *traffic) read(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestDeadline)
	defer cancel()
	q, c := l.begin(true)
	times, err := c.read(ctx, q.number)
	l.end(q, err == nil && q.number > 0 && times == 0, err)
}

func (l *traffic) begin(read bool) (*request, loadClient) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := &request{span: span{from: time.Now()}, read: read, number: l.newest.number}
	if !read {
		l.writes++
		q.number = l.writes
	}
	l.inFlight[q] = true
	return q, l.client
}

func (l *traffic) end(q *request, wrong bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q.to, q.wrong, q.err = time.Now(), wrong, err
	delete(l.inFlight, q)
	l.done = append(l.done, *q)
	if !q.read && err == nil && q.number > l.newest.number {
		l.newest = *q
	}
}

// logTrouble lists the requests that failed, were slow or had a wrong result.
func (l *traffic) logTrouble(events *log.Logger) {
	for _, q := range l.done {
		if took := q.to.Sub(q.from); q.err != nil || q.wrong || took > time.Second {
			events.Printf("%s's client: began %s, key %s, read %t, took %v, wrong result %t, error %v",
				l.name, q.from.UTC().Format("15:04:05.000"), loadKey(q.number), q.read, took, q.wrong, q.err)
		}
	}
}

// servedSince reports whether all requests from before t have returned and a later write succeeded.
func (l *traffic) servedSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for q := range l.inFlight {
		if !q.from.After(t) {
			return false
		}
	}
	return l.newest.from.After(t)
}
