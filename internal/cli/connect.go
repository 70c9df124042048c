package cli

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// connectOptions configures the connection to a cluster.
type connectOptions struct {
	Log   *slog.Logger
	Certs string // certificate directory; empty for unencrypted connections
	// Token, if set, authenticates the client instead of a certificate. User may be empty.
	User, Token string
	// Traced enables withTrace, at a small cost for every request.
	Traced bool
	// TokenFile, if set, takes the place of Token. It is read again when it changes.
	TokenFile string
	// EtcdPasswordFile, if set, has the passwords for client.WithEtcdRootPassword, one per line.
	EtcdPasswordFile string
	// ClusterID, if set, is the ID of the only cluster to use.
	ClusterID string
}

// connect connects to a cluster. target has the same syntax as in client.Open. The client stays with
// that cluster, so that no command continues in another one.
func connect(ctx context.Context, target string, o connectOptions) (*client.Client, error) {
	// A token, password or certificate may come from a FIFO. The delay leaves the client time for its own error.
	patient, cancel := interrupt.Linger(ctx)
	defer cancel()
	return interrupt.Call(patient, func() (*client.Client, error) { return openClient(ctx, target, o) })
}

func openClient(ctx context.Context, target string, o connectOptions) (*client.Client, error) {
	opts, err := etcdPasswords(o.EtcdPasswordFile)
	if err != nil {
		return nil, err
	}
	opts = append(opts, client.WithLogger(o.Log))
	if o.Certs != "" {
		opts = append(opts, client.WithCerts(o.Certs))
	}
	if o.TokenFile != "" {
		opts = append(opts, client.WithTokenFile(o.User, o.TokenFile))
	} else if o.Token != "" {
		opts = append(opts, client.WithToken(o.User, o.Token))
	}
	if o.ClusterID != "" {
		id, err := identity.Parse(o.ClusterID)
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.WithClusterID(id))
	}
	if o.Traced {
		opts = append(opts, client.WithHooks(traceHooks()))
	}
	return client.Open(ctx, target, opts...)
}

// etcdPasswords returns an option for each line of a file, or none if path is empty. Its errors omit the
// path, because the user may have passed the password itself by mistake.
func etcdPasswords(path string) (opts []client.Option, _ error) {
	const bytesMax = 4 << 10 // more than the client accepts
	if path == "" {
		return nil, nil
	}
	var text []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, bytesMax))
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "the file of --etcd-root-password-file cannot be read: %v",
			errors.Unwrap(err))
	}
	for password := range strings.FieldsFuncSeq(string(text), func(c rune) bool { return c == '\r' || c == '\n' }) {
		opts = append(opts, client.WithEtcdRootPassword(password))
	}
	if len(opts) == 0 {
		return nil, kv.Errorf(kv.Invalid, "the file of --etcd-root-password-file is empty: write the password of etcd's user root to it")
	}
	return opts, nil
}

// refreshTimeout is short because an import must be able to start during an outage, and wait it out.
const refreshTimeout = 2 * time.Second

// pin binds db to the keyspace that has its name now. Calls on the result fail with kv.NotFound after
// that keyspace is dropped, even if the name is reused.
func pin(ctx context.Context, db *client.Client) (*client.Client, error) {
	r := db.Admin().Router()
	soon, cancel := context.WithTimeout(ctx, refreshTimeout+2*r.Distance())
	defer cancel()
	_ = r.Refresh(soon, db.Keyspace()) // a stale ID only makes the calls fail
	ks, err := r.Keyspace(ctx, db.Keyspace())
	if err != nil {
		return nil, err
	}
	return db.Pinned(ks.ID), nil
}
