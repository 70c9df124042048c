package takeover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// Options locate the files of a Move.
type Options struct {
	DataDir  string // etcd's --data-dir
	WALDir   string // etcd's --wal-dir; empty for the default
	StoreDir string // kvd's data directory
	Keyspace string
	ServedV2 bool // etcd's --enable-v2
}

func (o *Options) memberDir() string { return filepath.Join(o.DataDir, "member") }
func (o *Options) database() string  { return filepath.Join(o.memberDir(), "snap", "db") }
func (o *Options) walDir() string    { return cmp.Or(o.WALDir, filepath.Join(o.memberDir(), "wal")) }
func (o *Options) record() string    { return filepath.Join(o.StoreDir, "etcd-move") }

// decision is the content of the file etcd-move in kvd's data directory.
type decision struct {
	Cluster  uint64      // etcd's cluster ID
	Offer    string      // the encoded offer, for nodes that are still founding
	Database string      // the fingerprint of this member's database; empty after Retire
	Revision kv.Revision // the keyspace has at least this revision once it is imported
	Importer string      // the name of the member whose database is imported, if known
	Imports  bool        // this node is the importer
	// Restored means that all founders have the same snapshot, which the founding node imports.
	Restored bool `json:",omitempty"`
	Done     bool // the keyspace may be served
}

// Move is one node's part in taking over an etcd cluster. Offer may be called concurrently with the
// other methods.
type Move struct {
	options     Options
	offer       []byte
	decision    decision
	fingerprint string
	lock        *os.File // keeps etcd from starting; nil once the move is done
	member      *member  // nil once the move is done
}

// Open inspects a data directory before the node starts. It returns nil if the directory has
// neither etcd's data nor the notice. Otherwise the caller must pass the Move to the host as its Founding, and
// call Finish before it serves the keyspace. founded tells whether kvd's store belongs to a cluster
// already.
func Open(ctx context.Context, o Options, founded bool) (_ *Move, err error) {
	m := &Move{options: o}
	defer func() {
		if err != nil {
			m.close()
		}
	}()
	if !founded {
		_ = os.Remove(o.record()) // a decision from an earlier start has had no effect
	} else if err := m.readRecord(); err != nil {
		return nil, err
	}
	if m.decision.Cluster == 0 && !o.holdsEtcdData() {
		return nil, nil
	}
	if m.decision.Cluster == 0 && o.hasNotice() { // the member began empty, or its store was deleted after a move
		m.decision.Done = true
	}
	m.offer = []byte(m.decision.Offer)
	// Once the move is done, a database is either the imported one, which Retire has yet to
	// replace, or one that lockAndCompare refuses.
	if m.decision.Done && !o.hasDatabase() {
		return m, nil
	}
	if err := m.lockAndCompare(founded); err != nil {
		return nil, err
	}
	if m.decision.Done {
		m.close()
		return m, nil
	}
	if m.member, err = readMember(ctx, &o); err != nil {
		return nil, err
	}
	var agreed offer
	if json.Unmarshal(m.offer, &agreed) == nil && len(agreed.Members) == 1 {
		m.member.dropOthers() // etcd's files do not show that an earlier start called DropOthers
	}
	m.offer, _ = json.Marshal(m.member.offer) // these types cannot fail to marshal
	return m, nil
}

// lockAndCompare locks etcd's database. If kvd's store belongs to a cluster, the database must be the
// one from which the store was made.
func (m *Move) lockAndCompare(founded bool) (err error) {
	o := &m.options
	if m.lock, err = lockDatabase(o.database()); err != nil {
		return err
	}
	if m.fingerprint, err = fingerprint(m.lock); err != nil {
		return kv.Errorf(kv.Invalid, "cannot read etcd's database: %v", err)
	}
	if founded && m.fingerprint != m.decision.Database {
		return kv.Errorf(kv.Denied, "kvd's store in %s was not made from the etcd data that is now in %s: etcd has run since, or a snapshot was restored; to import that data, move %[1]s away on every member; to keep kvd's data instead, move %[2]s away", o.StoreDir, o.memberDir())
	}
	return nil
}

// holdsEtcdData reports whether etcd has left a database or a log. It errs toward true.
func (o *Options) holdsEtcdData() bool {
	_, err := os.Stat(o.database())
	logs, _ := filepath.Glob(filepath.Join(o.walDir(), "*.wal"))
	return !errors.Is(err, fs.ErrNotExist) || len(logs) > 0
}

// PeerURLs returns the peer URLs of this member and of the others. own is nil once the move is done.
func (m *Move) PeerURLs() (own []string, others [][]string) {
	if m.member == nil {
		return nil, nil
	}
	for _, p := range m.member.peers {
		if p.ID == m.member.Member {
			own = p.PeerURLs
		} else {
			others = append(others, p.PeerURLs)
		}
	}
	return own, others
}

// close releases etcd's files.
func (m *Move) close() {
	if m.member != nil {
		_ = m.member.file.Close() // the file was only read
	}
	if m.lock != nil {
		_ = m.lock.Close()
	}
	m.member = nil
	m.lock = nil
}

func (m *Move) readRecord() error {
	b, err := os.ReadFile(m.options.record())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, &m.decision)
	}
	if err != nil {
		return kv.Errorf(kv.Corruption, "cannot read %s: %v; if the cluster has already served etcd's data, move that file and %s away", m.options.record(), err, m.options.memberDir())
	}
	return nil
}

// record makes a decision durable.
func (m *Move) record(d decision) error {
	if d == m.decision {
		return nil
	}
	return m.write(d)
}

func (m *Move) write(d decision) error {
	b, _ := json.Marshal(d) // this type cannot fail to marshal
	if err := durable.WriteFile(m.options.record(), append(b, '\n')); err != nil {
		return kv.Errorf(kv.Internal, "cannot record the move from etcd: %v; check the disk, and start kvd again", err)
	}
	m.decision = d
	return nil
}
