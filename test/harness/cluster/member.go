package cluster

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Member is a server that takes etcd's command line: etcd itself, or kvd under that name. A test may
// change its fields between two runs. Node.AsEtcd is simpler for a test that runs only kvd, but adds
// settings that etcd lacks.
type Member struct {
	*Daemon // the latest run; nil before the first

	Name, Dir          string
	ClientURL, PeerURL string   // the URLs on which it listens
	Initial            []string // its --initial-* flags
}

// NewMembers prepares the members of a new cluster, without TLS, and starts nothing.
func NewMembers(t testing.TB, n int) (all []*Member) {
	t.Helper()
	free := FreeAddresses(t, 2*n)
	for i := range n {
		all = append(all, &Member{
			Name: fmt.Sprint("m", i), Dir: filepath.Join(t.TempDir(), "data"),
			ClientURL: "http://" + free[i], PeerURL: "http://" + free[n+i],
		})
	}
	Configure(all...)
	return all
}

// InitialCluster returns the value of --initial-cluster that lists the members.
func InitialCluster(all ...*Member) string {
	var list []string
	for _, m := range all {
		list = append(list, m.Name+"="+m.PeerURL)
	}
	return strings.Join(list, ",")
}

// Configure sets the --initial-* flags of a new cluster of these members.
func Configure(all ...*Member) {
	for _, m := range all {
		m.Initial = []string{"--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster", InitialCluster(all...)}
	}
}

// ClientAddress returns the host and port of ClientURL.
func (m *Member) ClientAddress() string { return addressOf(m.ClientURL) }

// PeerAddress returns the host and port of PeerURL.
func (m *Member) PeerAddress() string { return addressOf(m.PeerURL) }

func addressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

// Identity returns the flags that a start and a restore of a snapshot share, followed by more.
func (m *Member) Identity(more ...string) []string {
	return slices.Concat([]string{"--name", m.Name, "--data-dir", m.Dir}, m.Initial, more)
}

// Args returns the flags of a start, followed by more, which override them.
func (m *Member) Args(more ...string) []string {
	urls := []string{"--listen-client-urls", m.ClientURL, "--advertise-client-urls", m.ClientURL, "--listen-peer-urls", m.PeerURL}
	return m.Identity(append(urls, more...)...)
}

// Launch starts the member's next run, and does not wait.
func (m *Member) Launch(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	m.Daemon = StartDaemon(t, cmd)
}
