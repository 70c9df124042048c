package job

import (
	"encoding/binary"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// message is exchanged between the process that called Run and the guard process.
type message struct {
	Kind  kind
	Value int64
}

type kind uint8

const (
	// Sent by the caller to the guard.
	setKillAfter kind = iota // Value is a duration
	setNotice                // Value is a duration
	setDeadline              // Value is a time on the system's monotonic clock
	start                    // start the program
	end                      // terminate the job
	leave                    // the program exited by itself; let its descendants keep running

	// Sent in both directions. Value is a signal for the guard to forward to the job, or one that
	// the guard has received.
	signalled

	// Sent by the guard to the caller.
	failed  // the program could not be started; Value is the errno
	expired // the job is being terminated because of its deadline
	exited  // the program has exited; Value is its wait status
	stuck   // the process with PID Value has survived SIGKILL
	done    // the guard is exiting normally
)

func openLink(fd int) *os.File {
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "job link")
}

// send writes a message to the socket. It ignores errors, because receive detects a closed socket.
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

// A deadline is sent as a reading of the monotonic clock that all processes share. A duration would
// be wrong if either process were suspended while the message is in flight. Both conversions order
// their two clock readings so that a suspension between them makes the deadline earlier, never
// later.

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
