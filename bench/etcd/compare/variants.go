package main

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// variant is a way to start a side's servers. The zero value is kvd start with its defaults. Each variant
// in a run has its own cluster.
type variant string

const (
	variantSpread variant = "spread" // kvd start --leaders spread
	variantAudit  variant = "audit"  // kvd start --audit-log
	variantEtcd   variant = "etcd"   // kvd etcd with its defaults, which include quorum reads
	variantLease  variant = "lease"  // kvd etcd with lease reads
	variantLarge  variant = "large"  // kvd start, with no other data beside that of the group large
	variantSmall  variant = "small"  // the same with smallDataKeys

	variantStandbys variant = "standbys" // PostgreSQL with two standbys
)

func (v variant) asEtcd() bool { return v == variantEtcd || v == variantLease }

// cluster returns the name of the variant's cluster on a side.
func (v variant) cluster(side string) string { return strings.TrimSuffix(side+"-"+string(v), "-") }

// configureStart makes p run kvd start as the node that listens on peers[i].
func (s settings) configureStart(p *process, i int, peers []string, endpoint string) {
	p.args = []string{
		"start", "--data", filepath.Join(s.dir, p.name), "--listen", peers[i],
		"--admin-listen", "127.0.0.1:0", "--join", strings.Join(peers, ","), "--log-level", "warn",
	}
	if s.tls {
		p.args = append(p.args, "--certs", s.network.certs.node)
	} else {
		p.args = append(p.args, "--insecure") // allows listening on a non-loopback address
	}
	if s.etcdPort {
		p.args = append(p.args, "--etcd-listen", endpoint)
	}
	if s.variant == variantSpread {
		p.args = append(p.args, "--leaders", "spread")
	}
	if s.variant == variantAudit {
		p.args = append(p.args, "--audit-log", filepath.Join(s.dir, p.name+".audit"))
	}
	p.args = append(p.args, strings.Fields(s.kvdFlags)...)
}

// configureEtcd makes p run kvd etcd, with the settings that etcdnode gives to an etcd member. It
// also opens the admin port, which serves the profiles.
func (s settings) configureEtcd(p *process, i int, peers []string, endpoint string) {
	c := s.network.certs
	var members []string
	for n, peer := range peers {
		members = append(members, fmt.Sprintf("member%d=%s", n+1, c.url(peer)))
	}
	p.args = []string{
		"etcd", "--name", fmt.Sprint("member", i+1), "--data-dir", filepath.Join(s.dir, p.name),
		"--listen-client-urls", c.url(endpoint), "--advertise-client-urls", c.url(endpoint),
		"--listen-peer-urls", c.url(peers[i]), "--initial-advertise-peer-urls", c.url(peers[i]),
		"--initial-cluster", strings.Join(members, ","), "--quota-backend-bytes", fmt.Sprint(etcdQuota), "--log-level", "warn",
	}
	if s.tls {
		for _, prefix := range []string{"--", "--peer-"} {
			p.args = append(p.args, prefix+"client-cert-auth", prefix+"trusted-ca-file", filepath.Join(c.node, certs.CAFile),
				prefix+"cert-file", filepath.Join(c.node, certs.CertFile), prefix+"key-file", filepath.Join(c.node, certs.KeyFile))
		}
	}
	p.env = append([]string{"KVD_ADMIN_LISTEN=127.0.0.1:0"}, environmentOf(s.kvdFlags)...)
	if s.variant == variantLease {
		p.env = append(p.env, "KVD_READ_MODE=lease")
	}
}

// environmentOf translates flags of kvd start into the equivalent KVD_* variables.
func environmentOf(flags string) (env []string) {
	for words := strings.Fields(flags); len(words) > 0; words = words[1:] {
		name, value, ok := strings.Cut(strings.TrimLeft(words[0], "-"), "=")
		switch {
		case ok:
		case len(words) > 1 && !strings.HasPrefix(words[1], "--"):
			value, words = words[1], words[1:]
		default:
			value = "true"
		}
		env = append(env, "KVD_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
	}
	return env
}
