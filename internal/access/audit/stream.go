package audit

import (
	"bytes"
	"io/fs"
	"net"
	"os"
)

// atomicBytes is Linux's PIPE_BUF, the longest write to a pipe that other writers cannot interrupt.
const atomicBytes = 4096

// openStream opens a path that names the process's standard error, its standard output or a Unix
// socket. For any other path, it returns nil. A path that was a socket once is always dialed, because
// a collector removes its socket while it restarts, and would delete a file in its place.
//
// The standard streams are not opened by name. That fails for a socket, and for a pipe of another
// user. For a file it creates a second offset, so that other output would overwrite records.
// Standard error is preferred, because one File also keeps log messages out of long records.
func (f *file) openStream() (*os.File, error) {
	info, err := os.Stat(f.path)
	switch {
	case f.socket:
	case err != nil:
		return nil, nil // opening it as a file reports the cause
	case isOpenAs(info, os.Stderr):
		return os.Stderr, nil
	case isOpenAs(info, os.Stdout):
		return os.Stdout, nil
	case info.Mode()&fs.ModeSocket == 0:
		return nil, nil
	}
	f.socket = true
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: f.path})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.File()
}

func isOpenAs(info fs.FileInfo, f *os.File) bool {
	opened, err := f.Stat()
	return err == nil && os.SameFile(info, opened)
}

// writeStream writes whole lines in pieces, between which other processes may write theirs. After a
// failure it closes the stream, so that the next write connects again.
func (f *file) writeStream(lines []byte) error {
	if f.torn {
		lines = append([]byte{'\n'}, lines...)
	}
	for len(lines) > 0 {
		size := bytes.LastIndexByte(lines[:min(len(lines), atomicBytes)], '\n') + 1
		if size == 0 {
			size = bytes.IndexByte(lines, '\n') + 1
		}
		n, err := f.handle.Write(lines[:size])
		if n > 0 {
			f.torn = lines[n-1] != '\n'
		}
		if err != nil {
			f.close()
			return err
		}
		lines = lines[size:]
	}
	return nil
}
