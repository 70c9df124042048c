package store

import "context"

// Replace starts the stopped members of an etcd store on their data directories again, as kvd etcd
// or as etcd, and waits until they serve. As in a cluster that kubeadm has grown, kvd's
// --initial-cluster lists only the members up to its own.
func (s *Store) Replace(ctx context.Context, k Kind) error {
	path, err := k.program().build(ctx)
	if err != nil {
		return err
	}
	cluster, state := "", "new"
	for i, m := range s.Members {
		cluster += "," + m.Name + "=http://" + m.peer
		m.path, m.args = path, []string{
			"etcd", "--name", m.Name, "--data-dir", m.dir, "--initial-cluster", cluster[1:], "--initial-cluster-state", state,
			"--listen-peer-urls", "http://" + m.peer, "--initial-advertise-peer-urls", "http://" + m.peer,
			"--listen-client-urls", m.URL(), "--advertise-client-urls", m.URL(),
		}
		if state = "existing"; k == Etcd {
			m.args = k.arguments(s.Members, i, 0)
		}
	}
	s.Kind = k
	return s.launch(ctx)
}
