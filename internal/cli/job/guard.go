package job

import (
	"errors"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/backoff"
)

// guardName is argv[0] of the guard process. It does not contain the calling program's name, so
// that killing that program by name does not also kill the guard.
const guardName = "job-guard"

// init runs the guard instead of main if the binary was started with guardName as argv[0]. This
// works in every binary that can call Run, including tests.
func init() {
	if len(os.Args) < 5 || os.Args[0] != guardName {
		return
	}
	fd, err := strconv.Atoi(os.Args[1])
	if err != nil {
		os.Exit(2)
	}
	g := &guard{link: openLink(fd), marker: os.Args[2], path: os.Args[3], args: os.Args[4:]}
	g.run()
	syscall.Exit(0) // os.Exit would pause for a second under the race detector
}

// sweeps is the pause between rounds of SIGKILL. It doubles for as long as some of the job's
// processes survive.
var sweeps = backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}

// guard is the state of the helper process that starts the program and terminates the job.
type guard struct {
	link              *os.File
	marker, path      string
	args              []string
	killAfter, notice time.Duration
	deadline          time.Time // when the job gets SIGKILL; zero if there is no deadline

	program    int  // PID of the program; 0 after it has exited
	adopts     bool // the job's orphaned processes are reparented to the guard
	childless  bool
	expired    bool
	terminated bool          // the job has been sent SIGTERM
	killAt     time.Time     // time of the next SIGKILL; zero until termination begins
	sweep      time.Duration // pause between SIGKILLs; zero before the first
}

// run starts the program, and returns once the job is gone or may be left alone. A closed link
// counts as the message leave, which ends the job unless the program has already exited.
func (g *guard) run() {
	signals := make(chan os.Signal, 8)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // keep it ignored, so that the program inherits that, as under nohup
			signal.Notify(signals, s)
		}
	}
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	messages := receive(g.link)
	for m := range messages {
		if m.Kind == start {
			break
		}
		g.handle(m)
	}
	if g.deadlineIsNear() { // the caller was delayed for so long that the program must not start
		send(g.link, expired, 0)
		send(g.link, done, 0)
		return
	}
	if err := g.start(); err != nil {
		errno := syscall.EINVAL
		errors.As(err, &errno)
		send(g.link, failed, int64(errno))
		return
	}
	defer send(g.link, done, 0)
	for !g.gone() {
		select {
		case <-g.timer():
			g.enforce()
		case <-children:
			g.reap()
		case s := <-signals: // for example from "kill $PPID" in the program
			send(g.link, signalled, int64(s.(syscall.Signal)))
		case m, open := <-messages:
			if !open {
				messages = nil
			}
			switch {
			case open && m.Kind != leave:
				g.handle(m)
			case g.program == 0 && !g.ending():
				return
			default:
				g.end()
			}
		}
	}
}

func (g *guard) start() (err error) {
	g.adopts = adoptOrphans()
	g.program, err = syscall.ForkExec(g.path, g.args, &syscall.ProcAttr{
		Env: append(os.Environ(), g.marker), Files: []uintptr{0, 1, 2}, Sys: programAttributes(),
	})
	// The program has inherited the caller's process group, which the guard now leaves. Setsid
	// fails only for a process group leader.
	_, _ = syscall.Setsid()
	return err
}

// handle carries out a message from the caller. Any kind that it does not name is a signal to
// forward.
func (g *guard) handle(m message) {
	switch s := syscall.Signal(m.Value); {
	case m.Kind == setKillAfter:
		g.killAfter = time.Duration(m.Value)
	case m.Kind == setNotice:
		g.notice = time.Duration(m.Value)
	case m.Kind == setDeadline:
		g.deadline = fromSystemClock(m.Value)
	case m.Kind == end:
		g.end()
	case s == syscall.SIGTERM:
		g.terminate()
	case s != syscall.SIGHUP:
		g.signal(s)
	case g.program != 0:
		_ = syscall.Kill(g.program, s)
	}
}

func (g *guard) ending() bool { return !g.killAt.IsZero() }

// gone reports whether termination has begun and all of the job's processes have exited.
func (g *guard) gone() bool {
	return g.ending() && g.childless && (g.adopts || len(g.members()) == 0)
}

// end begins to terminate the job: it sends SIGTERM, unless that was already sent, and schedules
// SIGKILL. A second SIGTERM would kill the cleanup commands that the job runs after the first.
func (g *guard) end() {
	if !g.ending() {
		g.killAt = time.Now().Add(g.killAfter)
	}
	if !g.terminated {
		g.terminate()
	}
}

func (g *guard) terminate() {
	g.terminated = true
	g.signal(syscall.SIGTERM, syscall.SIGCONT) // a stopped process cannot handle SIGTERM
}

// due returns the next time at which enforce must signal the job, or the zero time if there is
// none.
func (g *guard) due() time.Time {
	switch {
	case g.deadline.IsZero(), g.sweep > 0, g.program == 0 && !g.ending():
		return g.killAt
	case !g.expired && g.program != 0:
		return earlier(g.killAt, g.deadline.Add(-g.notice))
	}
	return earlier(g.killAt, g.deadline)
}

func earlier(orZero, t time.Time) time.Time {
	if !orZero.IsZero() && orZero.Before(t) {
		return orZero
	}
	return t
}

func (g *guard) timer() <-chan time.Time {
	switch due := g.due(); {
	case g.ending() && !g.adopts: // poll, because no SIGCHLD reports the exit of an orphan
		return time.After(min(time.Until(due), 10*sweeps.Min))
	case !due.IsZero():
		return time.After(time.Until(due))
	}
	return nil
}

func (g *guard) deadlineIsNear() bool {
	return !g.deadline.IsZero() && time.Until(g.deadline) <= g.notice
}

// enforce sends SIGTERM to the job once its deadline is within the notice period. It sends SIGKILL
// once the deadline or killAt has passed.
func (g *guard) enforce() {
	if !g.expired && g.program != 0 && g.deadlineIsNear() {
		g.expired = true
		send(g.link, expired, 0)
		g.end()
	}
	if !g.ending() || time.Now().Before(g.due()) {
		return
	}
	// SIGKILL is sent repeatedly, because a process may fork after the job's processes were listed.
	left, before := g.signal(syscall.SIGKILL), g.sweep
	g.sweep = sweeps.Next(before)
	g.killAt = time.Now().Add(g.sweep)
	if g.sweep == sweeps.Max && before < sweeps.Max && len(left) > 0 {
		send(g.link, stuck, int64(left[0]))
	}
}

// reap waits for the children that have exited, which are the program and adopted orphans, and
// reports the program's exit status to the caller.
func (g *guard) reap() {
	for {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case err == syscall.EINTR:
		case pid <= 0:
			g.childless = err == syscall.ECHILD
			return
		case pid == g.program:
			g.program = 0
			send(g.link, exited, int64(status))
			if g.terminated || status.Signaled() {
				g.end()
			}
		}
	}
}

// signal sends the signals to all processes of the job, and returns their PIDs.
func (g *guard) signal(signals ...syscall.Signal) []int {
	pids := g.members()
	for _, s := range signals {
		signalAll(pids, s)
	}
	return pids
}

// members returns the job's processes: the guard's descendants and, unless it adopts orphans, the
// processes that have its marker, with their descendants.
func (g *guard) members() []int {
	pids := family(func(p process) bool {
		return p.parent == os.Getpid() || !g.adopts && hasMarker(p.pid, g.marker)
	})
	if len(pids) == 0 && g.program != 0 { // the process table is unavailable on this system
		return []int{g.program}
	}
	return pids
}
