// Package peers decides where a member of kvd etcd is reached, and how it reaches the others
// (rule O10). etcd reads its --initial-* flags once, and then follows its member list. A node needs
// that list before it can open its replica of the core, so it keeps a copy in a file.
//
//	list.go    the copy, and the choice of TLS for each member
//	resume.go  the addresses at a restart
//	force.go   --force-new-cluster
package peers

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

const fileName = "etcd-peers"

// record is the content of the file.
type record struct {
	Flag    []string // the member's peer URLs according to the flags of the last start
	Derived string   // the peer URL that stood in for missing flags, if any
	Pending bool     // the member list has yet to take the URLs of the last start
	Own     []string
	Others  []string // the peer URLs of all other members
}

// List is a member's copy of the peer URLs. Security and Note may be called concurrently.
type List struct {
	dir     string
	cluster flags.Cluster
	initial []string                 // the URLs of the initial cluster
	others  atomic.Pointer[[]string] // record.Others, so that dials do not wait for the disk
	stale   atomic.Bool              // the last attempt to get the list from the leader failed

	mu     sync.Mutex
	node   kv.NodeID
	record record
	saved  []byte
}

// New returns the list of the store in dir, as the flags have it.
func New(dir string, c flags.Cluster) *List {
	l := &List{dir: dir, cluster: c}
	for _, m := range c.Initial {
		l.initial = append(l.initial, flags.Texts(m.URLs)...)
	}
	l.setOthers(l.initial)
	return l
}

func (l *List) setOthers(urls []string) {
	l.record.Others = urls
	l.others.Store(&urls)
}

// load reads the file, and reports whether it exists.
func (l *List) load() (bool, error) {
	path := filepath.Join(l.dir, fileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		return false, kv.Errorf(kv.Corruption, "cannot read %s: %v; delete it, and give the current peer URLs in the --initial-* flags", path, err)
	}
	l.record = r
	l.setOthers(r.Others)
	return true, nil
}

// save replaces the file if the record has changed.
func (l *List) save() error {
	b, _ := json.Marshal(l.record) // this type cannot fail to marshal
	if bytes.Equal(b, l.saved) {
		return nil
	}
	err := durable.WriteFile(filepath.Join(l.dir, fileName), b)
	if err == nil {
		l.saved = b
	}
	return err
}

// Started saves the result of Resume, once the store belongs to a cluster. url is the peer URL that
// the node registers if Resume has returned none.
func (l *List) Started(node kv.NodeID, url string) error {
	l.node = node
	if l.record.Own == nil {
		l.record.Own = []string{url}
		l.record.Derived = url
	}
	return l.save()
}

// Note saves a new member list. current tells whether it comes from the leader.
func (l *List) Note(members []kv.Member, current bool) error {
	l.stale.Store(!current)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.take(members)
	return l.save()
}

// take copies a member list into the record, unless it is from before this member's registration.
func (l *List) take(members []kv.Member) {
	var own []string
	others := map[string]bool{}
	for _, m := range members {
		if m.ID == l.node {
			own = m.PeerURLs
			continue
		}
		for _, u := range m.PeerURLs {
			others[u] = true
		}
		for _, u := range l.record.Others {
			if len(m.PeerURLs) == 0 && addressOf(u) == m.Address { // a founder that has yet to register
				others[u] = true
			}
		}
	}
	if len(own) == 0 {
		return
	}
	l.setOthers(slices.Sorted(maps.Keys(others)))
	// While this member's new URLs are pending, the list may still have the old ones.
	if !l.record.Pending || slices.Equal(own, l.record.Own) {
		l.record.Own = own
		l.record.Pending = false
	}
}

// Security returns how to connect to a member. A node that listens only with TLS sends plaintext
// only to an address that is listed with http.
func (l *List) Security(address string) certs.Security {
	others := *l.others.Load()
	switch {
	case !l.ListensPlain() && !slices.Contains(others, "http://"+address):
		return certs.TLSOnly
	case l.stale.Load(): // the quorum may need a member whose update to https this one has missed
	case l.ListensPlain() && !slices.Contains(slices.Concat(others, l.initial), "https://"+address):
		return certs.PlainOnly
	}
	return certs.TLSOrPlain // a member's scheme changes in the list and at its port at different times
}

// ListensPlain reports whether one of the member's peer ports has no TLS.
func (l *List) ListensPlain() bool {
	return slices.ContainsFunc(l.cluster.Listen, func(u flags.URL) bool { return !u.TLS })
}

// PlainAt returns a function that reports whether a local address belongs to such a port.
func (l *List) PlainAt() func(net.Addr) bool {
	var plain []*net.TCPAddr
	for _, u := range l.cluster.Listen {
		if !u.TLS {
			plain = append(plain, dial.ListenAddresses(u.Address)...)
		}
	}
	return func(local net.Addr) bool {
		at, ok := local.(*net.TCPAddr)
		return ok && slices.ContainsFunc(plain, func(a *net.TCPAddr) bool {
			return a.Port == at.Port && (a.IP == nil || a.IP.IsUnspecified() || a.IP.Equal(at.IP))
		})
	}
}

func addressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}
