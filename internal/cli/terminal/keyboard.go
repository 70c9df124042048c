package terminal

import (
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// keyboard forwards terminal input through the decoder to the line editor.
type keyboard struct {
	in          *os.File
	typed, feed *os.File // pipe to the editor
	woken, wake *os.File // pipe that interrupts the wait for input
	ended       *os.File // becomes readable when the input is to end
	decoder     decoder
	lastRead    time.Time

	mu     sync.Mutex
	pastes []string // one for each pasteSymbol that liner has not handled yet
}

func newKeyboard(in, ended *os.File) (_ *keyboard, err error) {
	k := &keyboard{in: in, ended: ended}
	if k.typed, k.feed, err = os.Pipe(); err == nil {
		k.woken, k.wake, err = os.Pipe()
	}
	if err != nil {
		k.close()
		return nil, err
	}
	return k, nil
}

func (k *keyboard) close() {
	for _, f := range []*os.File{k.typed, k.feed, k.woken, k.wake} {
		_ = f.Close() // closing a pipe loses no data
	}
}

// listen forwards input while edit runs. It ignores errors from its pipes, which fail only after
// they are closed, and the editor reports that as the end of input.
func (k *keyboard) listen(edit func()) {
	_ = k.feed.SetWriteDeadline(time.Time{})
	var passing sync.WaitGroup
	passing.Go(k.pass)
	edit()
	var signal [1]byte
	_ = k.feed.SetWriteDeadline(time.Now())
	_, _ = k.wake.Write(signal[:])
	passing.Wait()
	_, _ = k.woken.Read(signal[:])
}

// pass forwards the keys of one line. Later keys stay in the decoder, because liner may not be the
// reader of the next line.
func (k *keyboard) pass() {
	var strokes []byte
	for len(k.decoder.keys) > 0 || k.await(k.in, k.ended, k.woken) != k.woken {
		if len(k.decoder.keys) == 0 && k.read() != nil {
			_ = k.feed.Close()
			return
		}
		ended := false
		strokes = strokes[:0]
		for !ended && len(k.decoder.keys) > 0 {
			next, _ := k.next() // a key is ready
			if next.paste != "" {
				k.mu.Lock()
				k.pastes = append(k.pastes, next.paste)
				k.mu.Unlock()
				next.stroke = keyNothing + pasteSymbol + "\t" + keyNothing
			}
			strokes = append(strokes, next.stroke...)
			ended = next.stroke == "\r" || next.stroke == "\n" || next.stroke == keyInterrupt
		}
		if _, err := k.feed.Write(strokes); err != nil || ended {
			return
		}
	}
}

// escapeTimeout is the pause after which an ESC is the Escape key, and does not start a sequence. GNU
// Readline waits as long.
const escapeTimeout = 500 * time.Millisecond

func (k *keyboard) read() error {
	if k.await(k.in, k.ended) == k.ended {
		return io.EOF
	}
	var buffer [4096]byte
	n, err := k.in.Read(buffer[:])
	if k.decoder.paused && time.Since(k.lastRead) > escapeTimeout {
		k.decoder.held = nil
	}
	k.lastRead = time.Now()
	k.decoder.take(buffer[:n])
	return err
}

// next waits for the next key.
func (k *keyboard) next() (next key, _ error) {
	for len(k.decoder.keys) == 0 {
		if err := k.read(); err != nil {
			return next, err
		}
	}
	next = k.decoder.keys[0]
	k.decoder.keys = k.decoder.keys[1:]
	return next, nil
}

// takePaste removes and returns the oldest paste that was announced to liner.
func (k *keyboard) takePaste() (text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.pastes) > 0 {
		text = k.pastes[0]
		k.pastes = k.pastes[1:]
	}
	return text
}

// await blocks until one of the files is readable, and returns the last one that is. It uses select
// because poll does not support terminals on macOS.
func (k *keyboard) await(files ...*os.File) *os.File {
	for {
		var ready unix.FdSet
		highest := 0
		for _, f := range files {
			ready.Set(int(f.Fd()))
			highest = max(highest, int(f.Fd()))
		}
		_, err := unix.Select(highest+1, &ready, nil, nil, nil)
		if err == unix.EINTR {
			continue
		}
		for _, f := range slices.Backward(files) {
			if err == nil && ready.IsSet(int(f.Fd())) {
				return f
			}
		}
		return k.in // let the read report the error
	}
}
