package store

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"
)

// Kind selects the server implementation of a store.
type Kind string

// The kinds.
const (
	KVD  Kind = "kvd"
	Etcd Kind = "etcd"
)

// KindVariable is the environment variable that selects the Kind to test.
const KindVariable = "KVD_TEST_STORE"

// ReadModeVariable is the environment variable that sets kvd's --read-mode. The default is quorum, as
// under `kvd etcd`.
const ReadModeVariable = "KVD_TEST_READ_MODE"

// Chosen returns the Kind that KindVariable selects. The default is KVD.
func Chosen() (Kind, error) {
	switch k := Kind(os.Getenv(KindVariable)); k {
	case "":
		return KVD, nil
	case KVD, Etcd:
		return k, nil
	default:
		return "", fmt.Errorf("%s is %q; it can be %q or %q", KindVariable, k, KVD, Etcd)
	}
}

// program returns the server binary for this kind.
func (k Kind) program() program {
	if k == Etcd {
		return program{name: "etcdnode", module: "bench/etcd", pkg: "./etcdnode"}
	}
	return program{name: "kvd", module: ".", pkg: "./cmd/kvd"}
}

// arguments returns the command-line arguments for member i.
func (k Kind) arguments(members []*Member, i int, progress time.Duration) []string {
	m := members[i]
	var all []string
	for _, o := range members {
		if k == Etcd {
			all = append(all, o.Name+"=http://"+o.peer)
		} else {
			all = append(all, o.peer)
		}
	}
	cluster := strings.Join(all, ",")
	if k == Etcd {
		return []string{
			"-name", m.Name, "-data", m.dir, "-client", m.Address, "-peer", m.peer, "-cluster", cluster, "-progress", progress.String(),
		}
	}
	args := []string{
		"start", "--data", m.dir, "--listen", m.peer, "--admin-listen", "127.0.0.1:0", "--join", cluster, "--etcd-listen", m.Address,
		"--read-mode", cmp.Or(os.Getenv(ReadModeVariable), "quorum"),
	}
	for i, address := range m.spaces {
		args = append(args, "--etcd-listen", fmt.Sprintf("%s=space%d", address, i))
	}
	if progress > 0 {
		args = append(args, "--etcd-progress-interval", progress.String())
	}
	return args
}
