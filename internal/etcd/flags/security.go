package flags

import (
	"crypto/tls"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/origin"
)

// Auth holds the settings of etcd's Auth API.
type Auth struct {
	Token      string // the value of --auth-token, not yet validated
	TokenTTL   time.Duration
	BcryptCost int
}

// HTTP holds the settings for HTTP requests on the client ports.
type HTTP struct {
	Gateway bool
	Origins []string
	Hosts   []string // the hosts that requests without TLS may name; nil allows all
}

// side names the TLS flags of the client ports or of the peer port.
type side struct {
	name                                             string
	cert, key, ca, certAuth, crl, names, hosts, auto string
}

var (
	clientSide = side{
		"client", "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "client-crl-file",
		"client-cert-allowed-cn", "client-cert-allowed-hostname", "auto-tls",
	}
	peerSide = side{
		"peer", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-crl-file",
		"peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-auto-tls",
	}
)

func (v *values) security(c *Config) {
	clientURLs := c.MetricsURLs
	for _, s := range c.Services {
		clientURLs = slices.Concat(clientURLs, s.Listen)
	}
	c.ClientTLS = v.tls(clientSide, clientURLs, c.DataDir)
	if c.ClientTLS != nil && v.boolean(clientSide.certAuth) {
		c.ClientTLS.Role = certs.RoleUser
	}
	c.PeerTLS = v.tls(peerSide, c.Cluster.Listen, c.DataDir)
	if c.PeerTLS != nil {
		f := c.PeerTLS
		f.Role = certs.RoleNode
		f.CheckSource = !v.boolean("peer-skip-client-san-verification")
		f.DialCert = v.text("peer-client-cert-file")
		f.DialKey = v.text("peer-client-key-file")
		if (f.DialCert == "") != (f.DialKey == "") {
			v.fail("--peer-client-cert-file and --peer-client-key-file belong together: give both or neither")
		}
	} else {
		c.PeerDialTLS = v.dialTLS(c.DataDir)
	}
	if slices.ContainsFunc(c.Cluster.Listen, func(u URL) bool {
		return (!u.TLS || c.PeerTLS.CA == "") &&
			reachableFromOutside(u)
	}) {
		v.warn("whoever reaches a peer URL can pose as a member, and needs no password unless authentication is enabled; use https with --peer-trusted-ca-file, or a firewall")
	}
	if p := c.PeerTLS; p != nil && c.ClientTLS != nil && p.CA != "" && p.CA == c.ClientTLS.CA &&
		p.AllowedNames == nil && p.AllowedHosts == nil {
		v.warn("clients and peers have the same CA, so a client's certificate may also give full access through a peer URL; use --peer-cert-allowed-cn, or a firewall")
	}
	c.SelfSignedValidity = time.Duration(v.number("self-signed-cert-validity", 1, 200)) * 365 * 24 * time.Hour
	c.Auth = Auth{
		Token: v.authToken(), TokenTTL: time.Duration(v.number("auth-token-ttl", 0, math.MaxInt32)) * time.Second,
		BcryptCost: v.numberOrDefault("bcrypt-cost", 4),
	}
	c.HTTP = HTTP{Gateway: v.boolean("enable-grpc-gateway"), Hosts: v.list("host-whitelist")}
	if slices.Contains(c.HTTP.Hosts, "*") {
		c.HTTP.Hosts = nil
	}
	for _, o := range v.list("cors") {
		if err := origin.Validate(o); err == nil {
			c.HTTP.Origins = append(c.HTTP.Origins, o)
		} else if strings.Contains(o, ":/") { // etcd takes any URL, which then matches no request
			v.warn("ignoring an entry of --cors: %s", err.Message)
		} else {
			v.invalid("cors", err.Message)
		}
	}
	s := clientSide
	for _, name := range []string{s.cert, s.key, s.ca, s.certAuth, s.crl, s.names, s.hosts, s.auto} {
		if c.ClientTLS == nil && v.text(name) != "" && v.text(name) != "false" {
			c.Ignored = append(c.Ignored, Ignored{name, "no client URL uses TLS"})
		}
	}
}

// authToken returns --auth-token without the options that etcd ignores.
func (v *values) authToken() string {
	parts := strings.Split(v.text("auth-token"), ",")
	spec := parts[0]
	for _, option := range parts[1:] {
		name, value, _ := strings.Cut(option, "=")
		if parts[0] == "jwt" && value != "" &&
			slices.Contains([]string{"sign-method", "priv-key", "pub-key", "ttl"}, name) {
			spec += "," + option
		} else {
			v.warn("ignoring the option %q of --auth-token", name)
		}
	}
	return spec
}

// dialTLS returns the peer certificates of a member that listens without TLS. It returns nil if the
// settings are incomplete, which is no error as long as no other member uses TLS.
func (v *values) dialTLS(dataDir string) *certs.Files {
	trial := &values{given: v.given}
	f := trial.tls(peerSide, []URL{{TLS: true}}, dataDir)
	if trial.err != nil {
		return nil
	}
	f.DialCert = v.text("peer-client-cert-file")
	f.DialKey = v.text("peer-client-key-file")
	return f
}

func reachableFromOutside(u URL) bool {
	host, _, _ := net.SplitHostPort(u.Address)
	return host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// tls returns the certificate files of one side, or nil if none of its URLs uses TLS.
func (v *values) tls(s side, urls []URL, dataDir string) *certs.Files {
	f := &certs.Files{
		Cert: v.text(s.cert), Key: v.text(s.key), CA: v.text(s.ca), CRL: v.text(s.crl),
		AllowedNames: v.list(s.names), AllowedHosts: v.list(s.hosts),
		CipherSuites: v.cipherSuites(), MinVersion: v.tlsVersion("tls-min-version"),
		MaxVersion: v.tlsVersion("tls-max-version"),
	}
	f.SelfSigned = v.boolean(s.auto) && f.Cert == "" && f.Key == ""
	if f.Cert != "" || f.SelfSigned || v.boolean(s.certAuth) {
		for _, u := range urls {
			if !u.TLS && u.Network == "tcp" && reachableFromOutside(u) {
				v.warn("%s is served without TLS, although there are %s certificates; use https to protect it", u.Text, s.name)
			}
		}
	}
	if !slices.ContainsFunc(urls, func(u URL) bool { return u.TLS }) {
		return nil
	}
	restricted := v.boolean(s.certAuth) || f.CRL != "" || f.AllowedNames != nil || f.AllowedHosts != nil
	switch {
	case f.MaxVersion != 0 && f.MaxVersion < f.MinVersion:
		v.invalid("tls-max-version", "must not be lower than --tls-min-version")
	case f.SelfSigned && (restricted || f.CA != ""):
		v.fail("--%s is refused together with settings that verify certificates, because self-signed ones cannot be verified: give --%s and --%s, or remove those settings", s.auto, s.cert, s.key)
	case f.SelfSigned:
		dir := filepath.Join(dataDir, "fixtures", s.name) // where etcd keeps them, so that they survive the move
		f.Cert = filepath.Join(dir, "cert.pem")
		f.Key = filepath.Join(dir, "key.pem")
	case f.Cert == "" || f.Key == "":
		v.fail("a %s URL uses TLS, but there is no certificate: give --%s and --%s, or --%s", s.name, s.cert, s.key, s.auto)
	case restricted && f.CA == "":
		v.fail("--%s, --%s, --%s and --%s are refused without --%s, because no certificate would be verified against your CA: give that file", s.certAuth, s.crl, s.names, s.hosts, s.ca)
	case f.AllowedNames != nil && f.AllowedHosts != nil:
		v.fail("--%s and --%s exclude each other: remove one", s.names, s.hosts)
	}
	return f
}

func (v *values) tlsVersion(name string) uint16 {
	if v.text(name) == "" {
		return 0
	}
	return map[string]uint16{"TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13}[v.oneOf(name, "TLS1.2", "TLS1.3")]
}

func (v *values) cipherSuites() (ids []uint16) {
	known := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
	for _, name := range v.list("cipher-suites") {
		// The ChaCha20 suites also have older names without the hash.
		i := slices.IndexFunc(known, func(s *tls.CipherSuite) bool {
			return s.Name == name || strings.HasSuffix(name, "_POLY1305") && s.Name == name+"_SHA256"
		})
		if i < 0 {
			v.fail("--cipher-suites: there is no suite %q; use the names of Go's package crypto/tls", name)
			return nil
		}
		ids = append(ids, known[i].ID)
	}
	return ids
}
