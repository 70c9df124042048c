package client

import (
	"slices"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// WithEtcdRootPassword gives the password of etcd's user root. A client without a verified certificate
// needs it to read or change a keyspace in which etcd's authentication is enabled, and to change the
// nodes or the users of its cluster. Repeat the option, up to eight times, for keyspaces with different
// passwords. On a plain connection, the password is as visible as the data.
func WithEtcdRootPassword(password string) Option {
	return func(s *settings) { s.etcdPasswords = append(slices.Clone(s.etcdPasswords), password) }
}

// etcdPasswords holds the arguments of WithEtcdRootPassword.
type etcdPasswords []string

// configure makes a router present the passwords.
func (all etcdPasswords) configure(c *router.Config) *kv.Error {
	if len(all) > proof.PasswordsMax {
		return kv.LimitError("the number of etcd's root passwords", proof.PasswordsMax, int64(len(all)),
			"use a client for each keyspace, or a node's certificate")
	}
	if slices.ContainsFunc(all, func(p string) bool { return p == "" || len(p) > proof.PasswordBytesMax }) {
		return kv.Errorf(kv.Invalid, "etcd's root password must have 1 to %d bytes: correct it, or give none",
			proof.PasswordBytesMax)
	}
	c.Proof.Passwords = all
	return nil
}
