package takeover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/importer"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// Survey is what a dry run finds in one member's files.
type Survey struct {
	Running        bool
	Own            []string // the results of Move.PeerURLs
	Others         [][]string
	Changes, Bytes int64         // the versions of keys, and the size of their keys and values
	ReadTime       time.Duration // the expected duration of Open
	Obstacles      []error
	Notes          []string
}

// Block records an obstacle, and reports whether err is one.
func (s *Survey) Block(err error) bool {
	if err != nil && !slices.ContainsFunc(s.Obstacles, func(e error) bool { return e.Error() == err.Error() }) {
		s.Obstacles = append(s.Obstacles, err)
	}
	return err != nil
}

// Note records a finding that does not prevent the move.
func (s *Survey) Note(format string, args ...any) {
	s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
}

// Inspect makes the checks of Open, but continues after an obstacle. It writes nothing, and etcd may
// be running. founded is as for Open.
func (s *Survey) Inspect(ctx context.Context, o Options, founded bool) {
	switch {
	case o.hasNotice():
		s.Block(kv.Errorf(kv.Denied, "kvd has already taken over %s, so there is nothing to move", o.DataDir))
		return
	case !o.holdsEtcdData():
		s.Block(kv.Errorf(kv.Invalid, "%s holds no data of etcd; give the settings and the working directory of the member", o.DataDir))
		return
	case founded:
		s.Block(kv.Errorf(kv.Denied, "%s holds a store from an earlier move; to import etcd's current data, move it away on every member", o.StoreDir))
	}
	lock, err := lockDatabase(o.database())
	s.Running = err != nil && kv.KindOf(err) == kv.Unavailable
	if err == nil {
		_ = lock.Close() // etcd must be able to start
	}
	m := &member{}
	if m.file, err = snapshot.OpenLive(o.database()); s.Block(err) {
		return
	}
	defer m.file.Close()
	begun := time.Now()
	m.auth, err = m.file.Auth()
	usable := !s.Block(err)
	m.history, err = importer.Read(ctx, m.file, quote, func(int) {})
	usable = !s.Block(err) && usable
	log, err := s.readLog(m, &o)
	s.ReadTime = time.Since(begun)
	s.measure(m.file)
	if s.Block(err) {
		return
	}
	s.Own, s.Others = (&Move{member: m}).PeerURLs()
	if !s.Block(m.checkV2(&o)) && m.v2Keys {
		s.Note("the keys of the version 2 API will not be imported")
	}
	s.checkPeers(ctx, m)
	if s.Running {
		s.noteOldCrash(&o)
	} else if usable && !s.Block(m.locate(log)) {
		s.checkStopped(m)
	}
}

// readLog tells a record that is being written from a damaged one by reading again: only a damaged
// record stops two attempts at the same entry.
func (s *Survey) readLog(m *member, o *Options) (log *raftLog, err error) {
	const attemptsMax, pause = 10, 200 * time.Millisecond // the pause lets a write finish
	for attempt, reached := 1, uint64(0); ; attempt++ {
		log = &raftLog{running: s.Running}
		if err = m.readLog(o, log); err == nil || !s.Running ||
			attempt > 1 && log.last == reached || attempt == attemptsMax {
			return log, err
		}
		reached = log.last
		time.Sleep(pause)
	}
}

func (s *Survey) measure(f *snapshot.File) {
	for c, err := range f.Changes() {
		if s.Block(err) {
			break
		}
		s.Changes = s.Changes + 1
		s.Bytes = s.Bytes + int64(len(c.Key)+len(c.Value))
	}
	if others, err := f.Others(); !s.Block(err) && others.Alarms > 0 {
		s.Note("etcd has alarms, which the move clears; see etcdctl alarm list, and resolve their causes first")
	}
}

// checkPeers looks for members for which the move would wait forever.
func (s *Survey) checkPeers(ctx context.Context, m *member) {
	const remedy = "the move needs every member, so start it, or run etcdctl member remove"
	for _, p := range m.peers {
		if p.Learner {
			s.Note("the learner %q will become a voter", p.Name)
		}
		u, err := url.Parse(slices.Min(p.PeerURLs)) // the one that kvd dials
		switch {
		case p.ID == m.Member:
		case p.Name == "" && m.Term > restoredTerm:
			s.Block(kv.Errorf(kv.Denied, "member %x has never started; %s", p.ID, remedy))
		case s.Running && err == nil && (u.Scheme == "http" || u.Scheme == "https"):
			const timeout = 5 * time.Second // allows for two lost packets
			if c, err := dial.TCP(ctx, u.Host, timeout); err != nil {
				s.Block(kv.Errorf(kv.Unavailable, "member %q cannot be reached: %v; %s", p.Name, err, remedy))
			} else {
				_ = c.Close() // nothing was sent
			}
		}
	}
}

// noteOldCrash looks for a second preallocated segment. A running etcd has only one of its own.
func (s *Survey) noteOldCrash(o *Options) {
	for _, name := range []string{"0.tmp", "1.tmp"} {
		if _, err := os.Stat(filepath.Join(o.walDir(), name)); errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
	s.Note("this member once crashed, so kvd cannot recognize a clean stop; stop the clients and put any key before you stop etcd")
}

func (s *Survey) checkStopped(m *member) {
	if len(m.peers) == 1 {
		_, err := choose(m.offer, []offer{m.offer})
		s.Block(err)
	} else if m.Acknowledged > m.Applied {
		s.Note("this member's log is ahead of its database, so the move needs another member that has applied entry %d", m.Acknowledged)
	}
}
