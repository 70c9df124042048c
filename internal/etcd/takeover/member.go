package takeover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/etcd/importer"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// offer is what a node tells the other founders about the etcd member that it replaces.
type offer struct {
	Cluster uint64 // etcd's cluster ID
	Member  uint64
	Name    string
	// Applied is the index of the last log entry that the database reflects. Acknowledged is an
	// upper bound on the index of the writes that the member has acknowledged to clients.
	Applied, Acknowledged uint64
	Revision              kv.Revision
	Members               []uint64 // the cluster's members
	Term                  uint64   // the last Raft term in the log; 0 from releases below version 10
	// Digest identifies the keys and users of a member that was restored from a snapshot. It is empty
	// for other members, and from releases below version 10.
	Digest string `json:",omitempty"`
}

// member is the data of a stopped etcd member.
type member struct {
	offer
	peers   []snapshot.Member
	file    *snapshot.File
	history *importer.History
	auth    *kv.EtcdAuth
	exact   bool // Applied is exact as the database records it
	v2Keys  bool // the member may have keys of the version 2 API
}

// lockDatabase opens etcd's database with a shared lock, which excludes a running etcd until the
// file is closed.
func lockDatabase(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot read etcd's database: %v; kvd does not start empty on a data directory of etcd", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		_ = f.Close() // the file was only read
		return nil, kv.Errorf(kv.Unavailable, "etcd is still running on %s; stop all its members with SIGTERM first", path)
	}
	return f, nil
}

// fingerprint identifies the contents of a database without reading all of it. Every transaction
// rewrites one of the first two pages.
func fingerprint(f *os.File) (string, error) {
	h := sha256.New()
	_, err := io.Copy(h, io.NewSectionReader(f, 0, 1<<20))
	return fmt.Sprintf("%x", h.Sum(nil)), err
}

// readMember reads and validates a member's whole database, and the end of its log.
func readMember(ctx context.Context, o *Options) (_ *member, err error) {
	m := &member{}
	if m.file, err = snapshot.Open(o.database()); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = m.file.Close() // the file was only read
		}
	}()
	if m.auth, err = m.file.Auth(); err == nil {
		m.history, err = importer.Read(ctx, m.file, quote, func(int) {})
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.database(), err)
	}
	var log raftLog
	if err := m.readLog(o, &log); err != nil {
		return nil, err
	}
	if err := cmp.Or(m.checkV2(o), m.locate(&log)); err != nil {
		return nil, err
	}
	if m.untouched() {
		if m.Digest, err = m.digest(ctx); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func quote(key []byte) string { return strconv.Quote(string(key)) }

// readLog reads the log, and finds the member's identity and its peers.
func (m *member) readLog(o *Options, log *raftLog) (err error) {
	raft := readRaftSnapshot(filepath.Dir(o.database()))
	applied, exact, err := m.file.Applied()
	if err == nil {
		m.peers, err = m.file.Members()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", o.database(), err)
	}
	log.keepAbove = applied
	if exact {
		log.keepAbove = math.MaxUint64
	}
	if err := log.read(o.walDir(), applied, raft.index); err != nil {
		return kv.Errorf(kv.Invalid, "cannot verify that etcd's database has all acknowledged writes: %v; %s", err, stopCleanly)
	}
	m.offer = offer{Cluster: log.cluster, Member: log.member, Applied: applied, Term: log.term}
	m.exact = exact
	m.v2Keys = raft.v2Keys || log.v2Writes
	m.peers = currentMembers(m.peers, raft, log, applied)
	// A learner that never started has no data directory to take over.
	m.peers = slices.DeleteFunc(m.peers, func(p snapshot.Member) bool {
		return p.Learner && p.Name == "" && p.ID != m.Member
	})
	for _, p := range m.peers {
		m.Members = append(m.Members, p.ID)
		if p.ID == m.Member {
			m.Name = p.Name
		}
	}
	return m.checkMembers(o, log)
}

// checkMembers refuses a database that does not list its own member, or not all founders yet. A new
// cluster of etcd can acknowledge writes before its databases list all members.
func (m *member) checkMembers(o *Options, log *raftLog) error {
	listed := slices.Contains(m.Members, m.Member)
	addsUnlistedFounder := func(e entry) bool {
		kind, id := e.memberChange()
		return e.ofMembers && e.term == restoredTerm && e.index > m.Applied &&
			kind == addVoter && !slices.Contains(m.Members, id)
	}
	behind := !log.closed && !log.running && log.lastWrite > m.Applied
	if behind && (!listed || slices.ContainsFunc(log.entries, addsUnlistedFounder)) {
		return kv.Errorf(kv.Invalid, "%s may lack acknowledged writes, as after a crash: it is behind the log, and does not list all members yet; %s", o.database(), stopCleanly)
	}
	if !listed {
		return kv.Errorf(kv.Invalid, "%s belongs to member %x, which its own database does not list; if it was removed from etcd, delete its data directory; if it crashed, %s", o.database(), m.Member, stopCleanly)
	}
	return nil
}

// checkV2 refuses to leave keys behind that clients could read until now.
func (m *member) checkV2(o *Options) error {
	if o.ServedV2 && m.v2Keys {
		return kv.Errorf(kv.Invalid, "--enable-v2 is refused: clients have written keys through etcd's version 2 API, which kvd neither imports nor serves; move those clients to version 3, and remove the setting")
	}
	return nil
}

// locate completes the offer with the positions of the database and the log.
func (m *member) locate(log *raftLog) error {
	others, err := m.file.Others()
	t := &tail{
		changes: m.file.Changes(), compacted: m.file.Compacted, leases: map[uint64]bool{},
		guarded: m.auth.Enabled || others.Alarms > 0,
	}
	for _, l := range m.history.Leases {
		t.leases[uint64(l.ID)] = true
	}
	applied, behind := t.reflected(m.Applied, log)
	m.Applied, m.Acknowledged = positions(applied, m.exact || behind, log)
	m.Revision = m.history.Newest
	return cmp.Or(err, t.err)
}

// stopCleanly has the put because it makes etcd 3.4 record its applied index.
const stopCleanly = "start etcd again on all members, wait until they are healthy, stop the clients, put any key, stop the members with SIGTERM, and then start kvd"

// positions returns offer.Applied and offer.Acknowledged.
//
// etcd acknowledges a write after applying it, but commits its database only every 100 ms, and
// syncs the commit index only with later entries. After a crash, any entry in the log may therefore
// have been acknowledged. After a clean stop, only the committed ones can have been.
func positions(applied uint64, exact bool, log *raftLog) (_, acknowledged uint64) {
	if !log.closed {
		return applied, log.lastWrite
	}
	if !exact {
		applied = max(applied, log.commit)
	}
	return applied, min(log.commit, log.lastWrite)
}
