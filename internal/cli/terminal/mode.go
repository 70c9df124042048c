package terminal

import (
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

// unbuffered turns off the kernel's line editing, which silently truncates long lines.
func unbuffered(m *unix.Termios) {
	m.Lflag &^= unix.ICANON | unix.IEXTEN
	m.Cc[unix.VMIN] = 1
	m.Cc[unix.VTIME] = 0
}

// columns returns the width of the terminal, or 0 if it is unknown.
func columns() int {
	size, err := unix.IoctlGetWinsize(unix.Stdout, unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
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
