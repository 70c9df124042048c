package takeover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// Restored counts the different members that offer the snapshot from which this one was restored.
// It returns 0 if etcd has run on this member's data.
func (m *Move) Restored(encoded [][]byte) int {
	if m.member == nil || !m.member.untouched() {
		return 0
	}
	own, same := m.member.offer, map[uint64]bool{}
	for _, b := range encoded {
		var o offer
		if json.Unmarshal(b, &o) == nil && o.untouched() && o.Cluster == own.Cluster &&
			o.sameSnapshot(&own) && slices.Contains(own.Members, o.Member) {
			same[o.Member] = true
		}
	}
	return len(same)
}

// AgreeToRestore records that this member's cluster starts from the snapshot that it has too.
func (m *Move) AgreeToRestore() error {
	return m.record(decision{
		Cluster: m.member.Cluster, Offer: string(m.offer), Database: m.fingerprint,
		Revision: max(m.member.Revision, revisionMin), Importer: "node 1", Restored: true,
	})
}

// untouched reports whether the member has only the data that etcdutl has written. If a majority
// does, etcd cannot have elected a leader since.
func (o *offer) untouched() bool {
	return o.Term == restoredTerm && o.Acknowledged <= o.Applied
}

// sameSnapshot reports whether two restored members have the same data. Their cluster ID does not show
// that, because etcdutl derives it from its flags.
func (o *offer) sameSnapshot(other *offer) bool {
	return o.Revision == other.Revision && (o.Digest == other.Digest || o.Digest == "" || other.Digest == "")
}

// digest hashes the history of the keys, and the users and roles. It omits the leases' remaining
// times, so that snapshots from different members of an idle cluster agree.
func (m *member) digest(ctx context.Context) (string, error) {
	h := sha256.New()
	_ = json.NewEncoder(h).Encode(m.auth) // this type cannot fail to marshal
	for c, err := range m.file.Changes() {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return "", err
		}
		fmt.Fprintln(h, c.ModRevision, c.CreateRevision, c.Version, c.Lease, len(c.Key), len(c.Value))
		h.Write(c.Key)
		h.Write(c.Value)
	}
	return fmt.Sprintf("%x", h.Sum(nil)), nil
}

// Started tells the Move its node's ID, and must precede Finish. Node 1 imports a snapshot, because it
// starts only after all founders have accepted it. Two overlapping majorities thus cannot both serve.
func (m *Move) Started(id kv.NodeID) {
	if m.decision.Restored {
		m.decision.Imports = id == 1
	}
}

// listAbsent lists the members of a restored cluster that took no part in its founding. It also
// names the founders, so that each of two has a vote before the first write (rule O4).
func (m *Move) listAbsent(ctx context.Context, k *keyspace) *kv.Error {
	if !m.decision.Restored || len(m.member.peers) == 1 { // a single member's URL may be a placeholder
		return nil
	}
	change := func(c kv.MemberChange) (*kv.AdminResponse, *kv.Error) {
		return k.router.Admin(ctx, "", &kv.AdminRequest{SetDuty: &kv.SetDuty{Member: &c}})
	}
	for _, p := range m.member.peers {
		urls := slices.Sorted(slices.Values(p.PeerURLs))
		a, err := change(kv.MemberChange{Action: kv.MemberAdd, PeerURLs: urls}) // no effect if the URLs are taken
		if err != nil {
			return err
		}
		for _, n := range a.Members.Members {
			if n.Address != addressOf(urls[0]) {
				continue
			}
			if _, err := change(kv.MemberChange{
				Action: kv.MemberDescribe, Node: n.ID, Name: p.Name, PeerURLs: urls,
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

func addressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

// DropOthers makes this member the only one whose data counts, for --force-new-cluster. It must be
// called before the node starts, and fails if another member is still running.
func (m *Move) DropOthers() error {
	const timeout = 2 * time.Second // allows for one lost packet
	if m.member == nil {
		return nil
	}
	_, others := m.PeerURLs()
	for _, url := range slices.Concat(others...) {
		if c, err := dial.TCP(context.Background(), addressOf(url), timeout); err == nil {
			_ = c.Close() // nothing was sent
			return kv.Errorf(kv.Denied, "--force-new-cluster is refused, because the member at %q still responds: stop it, or remove the flag", url)
		}
	}
	if m.member.Acknowledged > m.member.Applied { // the remedy of choose needs the other members
		return kv.Errorf(kv.Denied, "--force-new-cluster is refused, because etcd's database may lack acknowledged writes that are in its log: start etcd itself with the flag, put any key, stop it with SIGTERM, and then start kvd")
	}
	m.member.dropOthers()
	m.offer, _ = json.Marshal(m.member.offer) // these types cannot fail to marshal
	return nil
}

func (m *member) dropOthers() {
	m.peers = slices.DeleteFunc(m.peers, func(p snapshot.Member) bool { return p.ID != m.Member })
	m.Members = []uint64{m.Member}
}
