package terminal

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// keyboard brings what is typed to the line editor, through the filter.
type keyboard struct {
	in          *os.File
	typed, feed *os.File // a pipe to the editor
	woken, wake *os.File // a pipe that ends the wait for a key
	filter      pasteFilter
	unfed       []byte // for which the pipe had no room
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
		_ = f.Close() // a pipe has nothing to lose
	}
}

// listen passes keys on while edit runs. Its own pipes fail only once they are closed, which the editor reports as the end.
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

// await waits for a key; false: it was woken. poll would not do, since macOS has none for terminals.
func (k *keyboard) await() bool {
	in, woken := int(k.in.Fd()), int(k.woken.Fd())
	for {
		var ready unix.FdSet
		ready.Set(in)
		ready.Set(woken)
		if _, err := unix.Select(max(in, woken)+1, &ready, nil, nil, nil); err != unix.EINTR {
			return err != nil || !ready.IsSet(woken) // a read tells what is wrong
		}
	}
}
