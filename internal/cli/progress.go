package cli

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/cli/transfer"
)

// progressMeter shows progress by repeatedly overwriting one terminal line.
type progressMeter struct {
	w      io.Writer // nil if standard error is not a terminal
	verb   string
	source *position // optional
}

func (c *invocation) progressMeter(verb string) *progressMeter {
	if !c.app.errTTY {
		return &progressMeter{}
	}
	return &progressMeter{w: c.app.err, verb: verb}
}

const eraseLine = "\r\x1b[K"

// progressEvery is the shortest interval at which a command rewrites its progress.
const progressEvery = 200 * time.Millisecond

func (m *progressMeter) show(p transfer.Progress) {
	if m.w == nil || p.Elapsed == 0 {
		return
	}
	line := fmt.Sprintf("%s%s %d keys, %.1f MB, %.0f keys/s", eraseLine, m.verb, p.Keys,
		float64(p.Bytes)/1e6, float64(p.Keys)/p.Elapsed.Seconds())
	if p.SinceLast > time.Second {
		line += fmt.Sprintf(", no progress for %.1f s", p.SinceLast.Seconds())
	} else if m.source != nil {
		line += timeLeft(p.Elapsed, m.source.read.Load(), m.source.size)
	}
	fmt.Fprint(m.w, line)
}

func (m *progressMeter) clear() {
	if m.w != nil {
		fmt.Fprint(m.w, eraseLine)
	}
}

// timeLeft returns the end of a progress line. It is empty until the rate has been seen for a second, and
// if the total is unknown or was too low.
func timeLeft(elapsed time.Duration, done, total int64) string {
	if elapsed < time.Second || done <= 0 || done >= total {
		return ""
	}
	left := elapsed.Seconds() * float64(total-done) / float64(done)
	return fmt.Sprintf(", about %v left", time.Duration(min(max(left, 1), 1e9))*time.Second)
}

// position counts the bytes that are read from a file.
type position struct {
	io.Reader
	size int64 // 0 for a pipe
	read atomic.Int64
}

func newPosition(in io.Reader) *position {
	p := &position{Reader: in}
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			p.size = info.Size()
		}
	}
	return p
}

func (p *position) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	p.read.Add(int64(n))
	return n, err
}
