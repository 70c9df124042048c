package conformance

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// userVia returns the user that an interface acts as.
func (p *program) userVia(via string) string {
	switch {
	case userOf(p.seed) == anonymous:
		return ""
	case userOf(p.seed) == administrator, via == viaAdmin:
		return kv.UserAdmin
	}
	return p.name
}

// noteAuthor remembers who received the timestamp of a commit.
func (p *program) noteAuthor(via string, c call, r result) {
	if r.Err == ok && slices.Contains([]string{"put", "delete", "add", "renew", "delete_range", "commit"}, c.Op) {
		p.authors[r.Stamp] = p.userVia(via)
	}
}

// checkAuditLog checks that the nodes' audit logs attribute the versions of a keyspace to their authors.
func (p *program) checkAuditLog(s *space) {
	for end := time.Now().Add(cluster.Patience); ; time.Sleep(100 * time.Millisecond) {
		missing := p.unaudited(s, p.cluster.AuditRecords(p.t, fmt.Sprintf("%q", s.name)))
		if missing == "" {
			return
		}
		if time.Now().After(end) {
			p.failf("the audit logs lack %s", missing)
		}
	}
}

// unaudited describes a version without a record, or returns "".
func (p *program) unaudited(s *space, records []cluster.AuditRecord) string {
	for key, versions := range s.versions {
		for _, v := range versions {
			user, acknowledged := p.authors[v.version]
			if !acknowledged {
				user = p.userVia(viaGo)
			}
			// A node deletes expired keys by itself. A write whose response was lost may lack its timestamp.
			found := !acknowledged && !v.exists
			for _, r := range records {
				if r.Timestamp == v.version && r.User != user {
					p.failf("the audit log attributes commit %d to %q instead of %q", v.version, r.User, user)
				}
				found = found || r.User == user && r.Has(s.name, string(key)) && (r.Timestamp == v.version || r.Result == "unknown")
			}
			if !found {
				return fmt.Sprintf("the write of %.64q in %s at %d by %q", key, s.name, v.version, user)
			}
		}
	}
	return ""
}
