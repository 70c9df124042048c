package sim

import (
	"iter"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// script is a coroutine that stands in for a goroutine of a process. Only one script runs at a
// time, until it waits for an operation. It resumes when the operation completes, unless its
// process is paused or dead.
type script struct {
	p    *process
	wait func(question) bool
	stop func()
}

// question starts an asynchronous operation, and calls answered once when it completes.
type question func(answered func())

// run starts a script. After the process ends, all of the script's waits fail.
func (p *process) run(code func(*script)) {
	x := &script{p: p}
	next, stop := iter.Pull(func(yield func(question) bool) {
		x.wait = yield
		code(x)
	})
	x.stop = stop
	p.scripts = append(p.scripts, x)
	var goOn func()
	goOn = func() {
		ask, more := next()
		if !more {
			p.scripts = slices.DeleteFunc(p.scripts, func(o *script) bool { return o == x })
			return
		}
		ask(func() { p.resume(goOn) })
	}
	goOn()
}

// endScripts runs all scripts to completion by making their waits fail.
func (p *process) endScripts() {
	for _, x := range p.scripts { // in a fixed order, because a stopped script can still draw random numbers
		x.stop()
	}
	p.scripts = nil
}

// sleep waits for d on the machine's clock. It returns false if the process has ended.
func (x *script) sleep(d ns) bool {
	return x.wait(func(answered func()) { x.p.w.after(x.p.m.clock.span(d), answered) })
}

// errEnded returns the error that a script receives after its process has ended.
func errEnded() *kv.Error { return kv.Errorf(kv.Closed, "the process has ended") }
