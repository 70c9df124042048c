package router

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// proof returns the router's current credentials for keyspaces that etcd's authentication protects.
func (r *Router) proof() proof.Proof {
	p := r.config.Proof
	if keys := r.tokenKeys.Load(); keys != nil {
		p.TokenKeys = *keys
	}
	return p
}

// keepTokenKey adds the key to the router's proof if q replaces the etcd users of a keyspace. An import
// or a restore protects the keyspace before it writes to it, and must not lock itself out.
func (r *Router) keepTokenKey(q *kv.AdminRequest) {
	if q.Policy == nil || q.Policy.EtcdAuth == nil || !q.Policy.EtcdAuth.Auth.Enabled || r.config.Local != nil {
		return
	}
	r.mu.Lock()
	keys := append(slices.Clone(r.proof().TokenKeys), q.Policy.EtcdAuth.TokenKey)
	keys = keys[max(len(keys)-proof.TokenKeysMax, 0):]
	r.tokenKeys.Store(&keys)
	links := slices.Collect(maps.Values(r.links))
	r.mu.Unlock()
	for _, l := range links {
		l.renewProof()
	}
}

// renewProof sends the router's proof ahead of the next request. A stream that opens later begins with it.
func (l *link) renewProof() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watchdog.cut == nil {
		return
	}
	b := l.queue.tail(0)
	before := len(b.frames)
	b.frames = l.router.proof().AppendFrame(b.frames)
	b.last = l.lastID
	l.queue.bytes += len(b.frames) - before
	l.work.Signal()
}
