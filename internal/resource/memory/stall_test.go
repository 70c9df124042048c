package memory

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWatch(t *testing.T) {
	yes, no := func() bool { return true }, func() bool { return false }
	for name, c := range map[string]struct {
		Transfer
		overdrawn, disconnects bool
	}{
		"enough memory":       {},
		"stalled":             {overdrawn: true, disconnects: true},
		"within its timeout":  {Transfer: Transfer{Timeout: time.Minute}, overdrawn: true},
		"progressing":         {Transfer: Transfer{Progressed: yes}, overdrawn: true},
		"another shortage":    {Transfer: Transfer{Progressed: no, Short: yes}, disconnects: true},
		"a closed connection": {Transfer: Transfer{Connected: no}, overdrawn: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(mib)
			if held := b.Open(Bulk); c.overdrawn {
				held.Force(mib)
			}
			disconnected, ends := false, 0
			c.Timeout += TransferTimeout(0)
			c.Disconnect, c.Ended = func() { disconnected = true }, func() { ends++ }
			end := b.Watch(c.Transfer)
			time.Sleep(time.Minute)
			end()
			time.Sleep(time.Minute)
			if end(); disconnected != c.disconnects || ends != 1 {
				t.Errorf("%s: disconnected is %v, and the transfer ended %d times", name, disconnected, ends)
			}
		})
	}
}
