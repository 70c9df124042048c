package store

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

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
		return nil, kv.Errorf(kv.Invalid, "the file of --etcd-root-password-file cannot be read: %v", errors.Unwrap(err))
	}
	for password := range strings.FieldsFuncSeq(string(text), func(c rune) bool { return c == '\r' || c == '\n' }) {
		opts = append(opts, client.WithEtcdRootPassword(password))
	}
	if len(opts) == 0 {
		return nil, kv.Errorf(kv.Invalid, "the file of --etcd-root-password-file is empty: write the password of etcd's user root to it")
	}
	return opts, nil
}
