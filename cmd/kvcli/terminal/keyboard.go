package terminal

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// keyboard forwards terminal input through the paste filter to the line editor.
type keyboard struct {
	in          *os.File
	typed, feed *os.File // pipe to the editor
	woken, wake *os.File // pipe that interrupts the wait for input
	filter      pasteFilter
	unfed       []byte // input that did not fit in the pipe
}

func newKeyboard(in *os.File) (_ *keyboard, err error) {
	k := &keyboard{in: in}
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

func (k *keyboard) pass() {
	buffer := make([]byte, 4096)
	for {
		n, err := k.feed.Write(k.unfed)
		if k.unfed = k.unfed[n:]; err != nil || !k.await() {
			return
		}
		if n, err = k.in.Read(buffer); err != nil {
			_ = k.feed.Close()
			return
		}
		k.unfed = k.filter.take(buffer[:n])
	}
}

// await blocks until input is available, and returns false if it was woken instead. It uses select
// because poll does not support terminals on macOS.
func (k *keyboard) await() bool {
	in, woken := int(k.in.Fd()), int(k.woken.Fd())
	for {
		var ready unix.FdSet
		ready.Set(in)
		ready.Set(woken)
		if _, err := unix.Select(max(in, woken)+1, &ready, nil, nil, nil); err != unix.EINTR {
			return err != nil || !ready.IsSet(woken) // on error, let the read report the cause
		}
	}
}
