package flags

import (
	"cmp"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// URL is a listen URL or an advertised one.
type URL struct {
	Text    string // as given
	Network string // "tcp" or "unix"
	Address string // HOST:PORT, or the path of a socket
	TLS     bool
}

// Texts returns the URLs as they were given.
func Texts(urls []URL) (all []string) {
	for _, u := range urls {
		all = append(all, u.Text)
	}
	return all
}

// Member is an entry of --initial-cluster. Other members dial the first of its URLs.
type Member struct {
	Name string
	URLs []URL
}

// Cluster holds the settings by which members find each other.
type Cluster struct {
	Listen []URL
	// Advertise is empty if no flag gives this member's peer URLs. The node then advertises the
	// first address on which it listens.
	Advertise []URL
	Initial   []Member // empty for a single member without --initial-cluster
	Existing  bool     // the member joins a running cluster, and never founds one
	ForceNew  bool     // the member drops all others

	Strict      bool // --strict-reconfig-check
	LearnersMax int
}

// Service is a keyspace with the URLs that serve it.
type Service struct {
	Keyspace          string
	Listen, Advertise []URL
}

func (v *values) url(name, text string) URL {
	u, err := url.Parse(text)
	if err != nil {
		u = &url.URL{}
	}
	switch u.Scheme {
	case "http", "https":
		if _, _, err := net.SplitHostPort(u.Host); err == nil && u.Path == "" {
			return URL{text, "tcp", u.Host, u.Scheme == "https"}
		}
	case "unix", "unixs":
		if path := cmp.Or(u.Host+u.Path, u.Opaque); path != "" {
			return URL{text, "unix", path, u.Scheme == "unixs"}
		}
	}
	v.fail("--%s %q: a URL must have the form http://HOST:PORT, https://HOST:PORT, unix://PATH or unixs://PATH", name, text)
	return URL{}
}

// urls returns the URLs of a flag, sorted as etcd sorts them.
func (v *values) urls(name string) (all []URL) {
	for _, text := range slices.Sorted(slices.Values(v.list(name))) {
		all = append(all, v.url(name, text))
	}
	return all
}

// namedURLs parses a list of NAME=URL pairs. It sorts the URLs of each name, so that all members
// agree on the first.
func (v *values) namedURLs(name string) (all []Member) {
	for _, pair := range slices.Sorted(slices.Values(v.list(name))) {
		key, text, ok := strings.Cut(pair, "=")
		if !ok {
			v.invalid(name, "must be a list of NAME=URL pairs")
			return nil
		}
		if len(all) == 0 || all[len(all)-1].Name != key {
			all = append(all, Member{Name: key})
		}
		m := &all[len(all)-1]
		m.URLs = append(m.URLs, v.url(name, text))
	}
	return all
}

func (v *values) cluster(name string) Cluster {
	c := Cluster{
		Listen: v.urls("listen-peer-urls"), Advertise: v.urls("initial-advertise-peer-urls"),
		Initial:  v.namedURLs("initial-cluster"),
		Existing: v.oneOf("initial-cluster-state", "new", "existing") == "existing",
		ForceNew: v.boolean("force-new-cluster"),
		Strict:   v.boolean("strict-reconfig-check"), LearnersMax: int(v.number("max-learners", 1, math.MaxInt32)),
	}
	if v.text("initial-cluster") == "default=http://localhost:2380" { // etcd's default, which stands for this member
		c.Initial = nil
	}
	if len(c.Listen) == 0 {
		v.invalid("listen-peer-urls", "must have a URL")
		return c
	}
	if len(c.Initial) >= 7 {
		v.warn("kvd keeps five copies of each key, so these %d members survive the loss of two, where etcd survives more", len(c.Initial))
	}
	all := slices.Concat(c.Listen, c.Advertise)
	for _, m := range c.Initial {
		all = append(all, m.URLs...)
		if m.Name == name && c.Advertise == nil {
			c.Advertise = m.URLs
		}
	}
	for _, u := range all {
		if u.Network != "tcp" {
			v.fail("the peer URL %s is refused: kvd's members connect over TCP only; use http or https", u.Text)
		}
	}
	return c
}

// Join returns the addresses of the other initial members. It fails if a member with an empty data
// directory cannot start with these settings. etcd reads them only at the first start, so they may
// be stale later, and the addresses are returned even with an error.
func (c *Config) Join() (others []string, err error) {
	var own []URL
	for _, m := range c.Cluster.Initial {
		if m.Name == c.Name {
			own = m.URLs
		} else {
			others = append(others, m.URLs[0].Address)
		}
	}
	switch {
	case c.Cluster.Initial != nil && own == nil:
		err = kv.Errorf(kv.Invalid, "--initial-cluster has no member named %q: add this member, or correct --name", c.Name)
	case c.Cluster.Existing && others == nil:
		err = kv.Errorf(kv.Invalid, "--initial-cluster-state is existing, but the data directory is empty and --initial-cluster lists no other member: list the running members, or correct --data-dir")
	}
	return others, err
}

// Adopt replaces the initial cluster with the members that etcd has stored, which are given by their
// peer URLs. etcd also prefers them, and the flags of a cluster that has grown do not list them all.
func (c *Config) Adopt(own []string, others [][]string) error {
	v := &values{}
	member := func(name string, texts []string) Member {
		m := Member{Name: name}
		for _, text := range slices.Sorted(slices.Values(texts)) {
			m.URLs = append(m.URLs, v.url("initial-cluster", text))
		}
		return m
	}
	c.Cluster.Initial = nil
	c.Cluster.Existing = false
	if len(others) == 0 { // a restored snapshot often has a placeholder as its only peer URL
		return nil
	}
	self := member(c.Name, own)
	c.Cluster.Initial = []Member{self}
	c.Cluster.Advertise = self.URLs
	for _, texts := range others {
		c.Cluster.Initial = append(c.Cluster.Initial, member("", texts))
	}
	return v.err
}

func (v *values) services() []Service {
	all := []Service{
		{
			Keyspace,
			slices.Concat(v.urls("listen-client-urls"), v.urls("listen-client-http-urls")),
			v.urls("advertise-client-urls"),
		},
	}
	if len(all[0].Listen) == 0 {
		v.invalid("listen-client-urls", "must have a URL")
	}
	for _, m := range v.namedURLs("listen-keyspace-urls") {
		if m.Name == "" || m.Name == Keyspace || len(m.Name) > kv.KeyspaceNameBytesMax {
			v.fail("--listen-keyspace-urls: a keyspace name must be 1 to %d bytes long, and differ from %q", kv.KeyspaceNameBytesMax, Keyspace)
		}
		all = append(all, Service{Keyspace: m.Name, Listen: m.URLs})
	}
	for _, m := range v.namedURLs("advertise-keyspace-urls") {
		if i := slices.IndexFunc(all, func(s Service) bool { return s.Keyspace == m.Name }); i > 0 {
			all[i].Advertise = m.URLs
		} else {
			v.fail("--advertise-keyspace-urls names the keyspace %q, but --listen-keyspace-urls does not: add it there", m.Name)
		}
	}
	return all
}
