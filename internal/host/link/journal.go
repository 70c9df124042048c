package link

import (
	"fmt"
	"regexp"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

const (
	// quietFor delays the first warning, because nodes that start together miss each other at first.
	quietFor = time.Second
	// remindEvery is the interval at which a lasting or recurring fault is logged again.
	remindEvery = 10 * time.Minute
	// recoveredAfter is how long a direct link must stay open for its next failure to count as new.
	recoveredAfter = time.Minute
	// subjectsMax limits the lines about one peer in each remindEvery, whatever its errors say.
	subjectsMax = 8
)

// journal logs the faults of the link to one peer, each once and then rarely.
type journal struct {
	log     hclog.Logger
	peer    *Peer
	changed time.Time // when the link last opened or closed
	via     kv.NodeID // the relay of the latest link
	logged  map[string]time.Time
}

func newJournal(log hclog.Logger, x *Peer) *journal {
	return &journal{log: log, peer: x, changed: time.Now(), logged: map[string]time.Time{}}
}

// isDue reports whether a subject may be logged now, and records that it was.
func (j *journal) isDue(subject string) bool {
	for s, at := range j.logged {
		if time.Since(at) >= remindEvery {
			delete(j.logged, s)
		}
	}
	if _, said := j.logged[subject]; said || len(j.logged) >= subjectsMax {
		return false
	}
	j.logged[subject] = time.Now()
	return true
}

func (j *journal) opened(via kv.NodeID) {
	log := j.log.With("node", j.peer.id, "address", *j.peer.address.Load())
	due := false
	if via != route.Direct {
		due = j.isDue(fmt.Sprint("relay ", via))
	} else if j.via != route.Direct {
		due = j.isDue("direct")
	}
	switch {
	case due && via != route.Direct:
		log.Warn(
			"the direct link to a node is broken, so another node relays it; check the network and firewalls between the two", "relay", via)
	case due:
		log.Info("the direct link to a node works again")
	default:
		log.Debug("link open", "relay", via)
	}
	j.changed = time.Now()
	j.via = via
}

func (j *journal) closed() {
	if j.via == route.Direct && time.Since(j.changed) >= recoveredAfter {
		clear(j.logged)
	}
	j.changed = time.Now()
}

// sockets matches the part of a network error that differs between attempts, such as the local port.
var sockets = regexp.MustCompile(`(read|write) \w+ \S+->\S+ (read: |write: )?`)

func (j *journal) failed(via kv.NodeID, err error) {
	if time.Since(j.changed) <= quietFor {
		return
	}
	due := j.isDue(sockets.ReplaceAllString(err.Error(), ""))
	if !due {
		return
	}
	fields := []any{"node", j.peer.id, "address", *j.peer.address.Load(), "error", err.Error()}
	if via != route.Direct {
		fields = append(fields, "relay", via)
	}
	j.log.Warn("no link to node", fields...)
}
