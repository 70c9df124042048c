package etcdmove

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/etcdfile"
	"github.com/kvd-db/kvd/internal/etcdimport"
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
	Members               []uint64 // the cluster's members, according to the database
	Term                  uint64   // the last Raft term in the log; 0 from releases below version 10
}

// member is the data of a stopped etcd member.
type member struct {
	offer
	peers   []etcdfile.Member
	file    *etcdfile.File
	history *etcdimport.History
	auth    *kv.EtcdAuth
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
func readMember(ctx context.Context, database, logDir string) (_ *member, err error) {
	m := &member{}
	if m.file, err = etcdfile.Open(database); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = m.file.Close() // the file was only read
		}
	}()
	applied, exact, err := m.file.Applied()
	if err == nil {
		m.peers, err = m.file.Members()
	}
	if err == nil {
		m.auth, err = m.file.Auth()
	}
	if err == nil {
		m.history, err = etcdimport.Read(ctx, m.file, func(key []byte) string { return strconv.Quote(string(key)) }, func(int) {})
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", database, err)
	}
	log, err := readRaftLog(logDir, applied)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot verify that etcd's database has all acknowledged writes: %v; %s", err, stopCleanly)
	}
	m.offer = offer{Cluster: log.cluster, Member: log.member, Revision: m.history.Newest, Term: log.term}
	m.Applied, m.Acknowledged = positions(applied, exact, log)
	// A learner that never started has no data directory to take over.
	m.peers = slices.DeleteFunc(m.peers, func(p etcdfile.Member) bool { return p.Learner && p.Name == "" && p.ID != m.Member })
	for _, p := range m.peers {
		if m.Members = append(m.Members, p.ID); p.ID == m.Member {
			m.Name = p.Name
		}
	}
	if !slices.Contains(m.Members, m.Member) {
		return nil, kv.Errorf(kv.Invalid, "%s belongs to member %x, which its own database does not list; if it was removed from etcd, delete its data directory", database, m.Member)
	}
	return m, nil
}

const stopCleanly = "start etcd again on all members, wait until they are healthy, stop them with SIGTERM, and then start kvd"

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
