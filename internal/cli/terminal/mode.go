package terminal

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// changeMode changes the mode of standard input, and returns a function that restores it.
func changeMode(change func(*unix.Termios)) (restore func() error, err error) {
	before, err := unix.IoctlGetTermios(unix.Stdin, getTermios)
	if err != nil { // not a terminal, so its input arrives unchanged
		return func() error { return nil }, nil
	}
	mode := *before
	change(&mode)
	return func() error {
		return unix.IoctlSetTermios(unix.Stdin, setTermios,
			before)
	}, unix.IoctlSetTermios(unix.Stdin, setTermios, &mode)
}

// SaveMode returns a function that gives standard input its present mode again.
func SaveMode() (restore func()) {
	undo, _ := changeMode(func(*unix.Termios) {})
	return func() { _ = undo() } // a terminal that is gone needs no mode
}

// TakeOutput points standard output at the terminal of standard input, because the line editor can
// draw nowhere else. It returns the former standard output, for the results of commands.
func TakeOutput() (*os.File, error) {
	screen := os.Stdin
	if flags, err := unix.FcntlInt(screen.Fd(), unix.F_GETFL, 0); err == nil && flags&unix.O_ACCMODE == unix.O_RDONLY {
		if screen, err = os.OpenFile("/dev/tty", os.O_WRONLY, 0); err != nil {
			return nil, fmt.Errorf("cannot show the prompt: %w", err)
		}
		defer screen.Close()
	}
	former, err := unix.FcntlInt(uintptr(unix.Stdout), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot show the prompt: %w", err)
	}
	return os.NewFile(uintptr(former), "/dev/stdout"), unix.Dup2(int(screen.Fd()), unix.Stdout)
}

// Height returns the number of lines of the terminal, or 0 if it is unknown.
func Height() int { return int(windowSize().Row) }

// unbuffered turns off the kernel's line editing, which silently truncates long lines.
func unbuffered(m *unix.Termios) {
	m.Lflag &^= unix.ICANON | unix.IEXTEN
	m.Cc[unix.VMIN] = 1
	m.Cc[unix.VTIME] = 0
}

// columns returns the width of the terminal, or 0 if it is unknown.
func columns() int { return int(windowSize().Col) }

func windowSize() unix.Winsize {
	size, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ)
	if err != nil {
		return unix.Winsize{}
	}
	return *size
}

// assumeWidth gives a terminal without a size, such as a serial console, the customary 80 columns,
// because liner needs a width. If that fails, lines are read by readPlain.
func assumeWidth() (undo func()) {
	replace := func(from, to unix.Winsize) {
		if size, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ); err == nil && size.Col == from.Col {
			_ = unix.IoctlSetWinsize(unix.Stdout, unix.TIOCSWINSZ, &to)
		}
	}
	before, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ)
	if err != nil || before.Col != 0 {
		return func() {}
	}
	assumed := unix.Winsize{Row: before.Row, Col: 80}
	replace(*before, assumed)
	return func() { replace(assumed, *before) }
}
