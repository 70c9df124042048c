// Package target parses connection strings, which docs/build/connecting.md specifies. The test
// vectors in client/testdata/targets.json are shared with the Python client.
//
// A valid string has no place for a secret, and may be printed. An invalid one may have a secret
// anywhere, so errors quote no part of it.
package target

import (
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// Target is a parsed connection string. A field is zero if the string does not set it.
type Target struct {
	Addresses []string
	Keyspace  string
	SystemTLS bool // verify the nodes with the system's root certificates
	Certs     string
	TokenFile string
	Cluster   uint64
}

// token matches the tokens that kvd issues.
var token = regexp.MustCompile(`kvd_[0-9a-f]{64}`)

// HasToken reports whether s contains a token that kvd has issued.
func HasToken(s string) bool { return token.MatchString(s) }

func invalid(format string, args ...any) *kv.Error {
	return kv.Errorf(kv.Invalid, "invalid target: "+format, args...)
}

// Parse parses "h1:7400,h2:7400" or "kvd://h1:7400,h2:7400/keyspace?certs=DIR". It opens no files.
func Parse(s string) (t Target, _ *kv.Error) {
	rest, isURL := strings.CutPrefix(s, "kvd://")
	rest, query, _ := strings.Cut(rest, "?")
	hosts, path, hasPath := strings.Cut(rest, "/")
	switch {
	case !isURL && strings.Contains(s, "://"):
		return t, invalid("the URL scheme must be kvd://")
	case !isURL && hosts != s:
		return t, invalid("a target with a keyspace or options must begin with kvd://")
	case strings.Contains(rest, "@") || HasToken(hosts) || HasToken(query):
		return t, invalid("it must not contain a user, password or token: write the token to a file, and add token_file=FILE")
	case strings.ContainsAny(rest, "=&"):
		return t, invalid("options must follow a question mark, as in kvd://HOST:PORT?certs=DIR")
	}
	for i, address := range strings.Split(hosts, ",") {
		address = strings.TrimSpace(address)
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return t, invalid("address %d is not HOST:PORT", i+1)
		}
		t.Addresses = append(t.Addresses, address)
	}
	var err error
	if t.Keyspace, err = url.PathUnescape(path); err != nil || strings.Contains(path, "/") {
		return t, invalid("the path is not a valid keyspace name: use kvd://HOST:PORT/KEYSPACE")
	}
	if hasPath && strings.TrimSpace(t.Keyspace) == "" {
		return t, invalid("the keyspace is empty: name it, or omit the slash for the default keyspace")
	}
	return t.withOptions(query)
}

func (t Target) withOptions(query string) (Target, *kv.Error) {
	options, err := url.ParseQuery(query)
	if err != nil {
		return t, invalid("the options are malformed: separate them with &, and write %% as %%25 and ; as %%3B")
	}
	for name, values := range options {
		switch name {
		case "tls", "certs", "token_file", "cluster_id":
			// An unset variable must not silently turn off encryption or select another user.
			if len(values) > 1 || strings.TrimSpace(values[0]) == "" {
				return t, invalid("%s is empty or repeated: give it one value, or omit it", name)
			}
		default:
			return t, invalid("unknown option; the options are certs, token_file, cluster_id and tls")
		}
	}
	if id := options.Get("cluster_id"); id != "" {
		var bad *kv.Error
		t.Cluster, bad = identity.Parse(id)
		if bad != nil {
			return t, invalid("cluster_id is not a cluster ID: use the cluster_id that kvcli status prints")
		}
	}
	tls := options.Get("tls")
	t.SystemTLS = tls == "system"
	t.Certs = options.Get("certs")
	t.TokenFile = options.Get("token_file")
	switch {
	case tls != "" && t.Certs != "":
		return t, invalid("certs already selects TLS: omit the option tls")
	case tls != "" && tls != "off" && !t.SystemTLS:
		return t, invalid("tls must be off, or system for the system's root certificates")
	}
	return t, nil
}

// Redact returns s if it is valid, and otherwise a placeholder.
func Redact(s string) string {
	if _, err := Parse(s); err != nil {
		return "..."
	}
	return s
}
