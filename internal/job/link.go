package job

import (
	"encoding/binary"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// message is what the caller and the guard send each other.
type message struct {
	Kind  kind
	Value int64
}

type kind uint8

const (
	// From the caller.
	setKillAfter kind = iota // Value is a duration
	setNotice                // Value is a duration
	setDeadline              // Value is a time on the system's monotonic clock
	start                    // start the program
	end                      // end the job
	leave                    // the program has exited by itself: leave its processes alone

	// In both directions. Value is a signal to pass on, or one that the guard has received.
	signalled

	// From the guard.
	failed  // the program could not be started; Value is the errno
	expired // the job is being ended because of its deadline
	exited  // the program has exited; Value is its wait status
	stuck   // the process Value has survived SIGKILL
	done    // the guard exits in good order
)

func openLink(fd int) *os.File {
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "job link")
}

// send ignores errors: the receiving side notices that the link has closed.
func send(link *os.File, k kind, value int64) {
	_ = binary.Write(link, binary.LittleEndian, message{k, value})
}

// receive delivers messages until the other side closes the link, and then closes the channel.
func receive(link *os.File) <-chan message {
	messages := make(chan message)
	go func() {
		defer close(messages)
		for m := (message{}); binary.Read(link, binary.LittleEndian, &m) == nil; {
			messages <- m
		}
	}()
	return messages
}

// A deadline is sent as a time of the monotonic clock that all processes share. A duration would
// be wrong if either side were stopped while the message is in flight. Both conversions read their
// two clocks in the order that makes the deadline earlier after such a stop.

func toSystemClock(t time.Time) int64 {
	now := systemClock()
	return now + int64(time.Until(t))
}

func fromSystemClock(nanos int64) time.Time {
	now := time.Now()
	return now.Add(time.Duration(nanos - systemClock()))
}

func systemClock() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return t.Nano()
}
