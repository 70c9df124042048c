package host

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// Without certificates, a node proves its membership with the random ID of its process, which its peers
// know from the handshakes of its links (rule U15). The proof is thus as strong as the links themselves,
// and needs neither a setting, nor a stored secret, nor a quorum.

// Instance returns the random ID of this process. It must be sent only to other nodes.
func (h *Host) Instance() uint64 { return h.instance }

// IsInstance reports whether id is that of this process, or of the latest process of another node from
// which this node has accepted a link.
func (h *Host) IsInstance(id uint64) bool {
	r := h.running.Load()
	return id == h.instance || r != nil && r.receiver.HasInstance(id)
}

// OldestVersion returns the cluster version that this node requires its peers to support.
func (h *Host) OldestVersion() kv.Version { return h.dir.Current().Oldest() }

// SetEtcdRootPassword gives a new node the password with which it may join a cluster that etcd's
// authentication protects. It must be called before Start.
func (h *Host) SetEtcdRootPassword(password string) { h.net.rootPassword = password }

// askAdmin sends an admin request to another node. If that denies a join, it repeats the request with
// root's password.
func (h *Host) askAdmin(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	a, err := h.options.Admin(ctx, address, q)
	if err == nil || kv.KindOf(err) != kv.Denied || q.Join == nil || h.net.rootPassword == "" {
		return a, err
	}
	p := proof.Proof{Passwords: []string{h.net.rootPassword}}
	return h.options.Admin(metadata.AppendToOutgoingContext(ctx, proof.Header, p.HeaderValue()), address, q)
}
