// Package interrupt makes one signal end a command, whatever the command waits for.
//
//	signal ──► the context is canceled ──► requests and the I/O of this package return
//	                └─ 3 s later, unless the command is Finishing ──► AtExit, and the process exits
//
// The exit is the last resort, for waits that no context reaches, such as a write to a full pipe.
// Signals belong to the process, so the state of this package does too.
package interrupt

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"time"
)

// ExitCode is the exit code of an interrupted process.
const ExitCode = 130

const (
	grace     = 3 * time.Second // for a command to return after a signal
	lingering = 2 * time.Second // the part of grace that its last requests may use
	tick      = 250 * time.Millisecond
)

var (
	finishing atomic.Int32
	atExit    atomic.Pointer[func()]
)

// On calls cancel when one of the signals arrives, and ends the process unless release follows soon.
// It handles only the first signal, so a second one has its default effect.
func On(cancel func(), signals ...os.Signal) (release func()) {
	arrived, released := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(arrived, signals...)
	go func() {
		select {
		case <-released:
		case <-arrived:
			signal.Stop(arrived)
			cancel()
			exitUnless(released)
		}
	}()
	return sync.OnceFunc(func() {
		signal.Stop(arrived)
		close(released)
	})
}

// Absorb takes the default effect from signals until release. Unlike signal.Ignore, it does not affect
// child processes.
func Absorb(signals ...os.Signal) (release func()) {
	unread := make(chan os.Signal, 1)
	signal.Notify(unread, signals...)
	return func() { signal.Stop(unread) }
}

// Finishing lets a command outlast a signal until done, for work that must not stop halfway.
func Finishing() (done func()) {
	finishing.Add(1)
	return func() { finishing.Add(-1) }
}

// AtExit makes restore run if this package ends the process before forget.
func AtExit(restore func()) (forget func()) {
	atExit.Store(&restore)
	return func() { atExit.Store(nil) }
}

// Linger returns a context that is canceled shortly after ctx, for the requests that clean up.
func Linger(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lingering, cancel) })
	return later, func() { stop(); cancel() }
}

func exitUnless(released <-chan struct{}) {
	for waited := time.Duration(0); waited < grace; waited += tick {
		select {
		case <-released:
			return
		case <-time.After(tick):
		}
		if finishing.Load() > 0 {
			waited = 0
		}
	}
	time.AfterFunc(tick, func() { os.Exit(ExitCode) }) // the writes below may block too
	if restore := atExit.Load(); restore != nil {
		(*restore)()
	}
	fmt.Fprintf(os.Stderr, "kvcli: interrupted: the command did not stop within %v, and may have had an effect\n", grace)
	os.Exit(ExitCode)
}
