package peers

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

func urls(texts string) (all []flags.URL) {
	for _, u := range strings.Fields(texts) {
		all = append(all, flags.URL{Text: u, Address: addressOf(u), TLS: strings.HasPrefix(u, "https")})
	}
	return all
}

func TestChoose(t *testing.T) {
	const a, b, wildcard = "http://192.0.2.1:1", "http://192.0.2.2:1", "http://0.0.0.0:1"
	for name, x := range map[string]struct {
		before, flag, listed, derived, listen, want string
		replace                                     bool
	}{
		"the flag is outdated":         {a, a, b, "", wildcard, b, false},
		"the flag was removed":         {a, "", b, "", wildcard, b, false},
		"the flag moves the member":    {a, b, a, "", wildcard, b, true},
		"an old flag was put back":     {b, a, b, "", b, b, false},
		"the member has not moved yet": {a, a, b, "", a, a, false},
		"there never was a flag":       {"", "", a, a, b, "", true},
		"updated without a flag":       {"", "", b, a, wildcard, b, false},
	} {
		l := New("", flags.Cluster{Listen: urls(x.listen), Advertise: urls(x.flag)})
		l.record = record{Flag: strings.Fields(x.before), Own: []string{x.listed}, Derived: x.derived}
		if got, replace := l.choose(strings.Fields(x.flag), true); strings.Join(got, " ") != x.want || replace != x.replace {
			t.Errorf("%s: %q, %v", name, got, replace)
		}
	}
}

// TestPlaintextEndsWithTheUpdate also restarts the member with flags that still say http.
func TestPlaintextEndsWithTheUpdate(t *testing.T) {
	dir, c := t.TempDir(), flags.Cluster{Listen: urls("https://a:1"), Initial: []flags.Member{{URLs: urls("http://b:1")}}}
	l := New(dir, c)
	if l.Security("b:1") != certs.TLSOrPlain || l.Security("unlisted:1") != certs.TLSOnly {
		t.Error("plaintext is not limited to the member with http")
	}
	l.node = 1
	if err := l.Note([]kv.Member{{ID: 1, PeerURLs: []string{"https://a:1"}}, {ID: 2, PeerURLs: []string{"https://b:1"}}}, true); err != nil {
		t.Fatal(err)
	}
	restarted := New(dir, c)
	if _, err := restarted.load(); err != nil || l.Security("b:1") != certs.TLSOnly || restarted.Security("b:1") != certs.TLSOnly {
		t.Errorf("plaintext is still allowed; error %v", err)
	}
}

func TestStaleListAllowsTLSButNoPlaintext(t *testing.T) {
	plain, secure := New(t.TempDir(), flags.Cluster{Listen: urls("http://a:1")}), New(t.TempDir(), flags.Cluster{Listen: urls("https://a:1")})
	for _, x := range []struct {
		list    *List
		current bool
		want    certs.Security
	}{{plain, false, certs.TLSOrPlain}, {plain, true, certs.PlainOnly}, {secure, false, certs.TLSOnly}} {
		if err := x.list.Note(nil, x.current); err != nil || x.list.Security("b:1") != x.want {
			t.Errorf("got %v, want %v; error %v", x.list.Security("b:1"), x.want, err)
		}
	}
}

func TestPendingURLsOutlastAnOlderList(t *testing.T) {
	l := New("", flags.Cluster{})
	l.record = record{Own: []string{"new"}, Pending: true}
	for _, step := range [][2]string{{"old", "new"}, {"new", "new"}, {"updated", "updated"}} {
		if l.take([]kv.Member{{PeerURLs: step[:1]}}); !slices.Equal(l.record.Own, step[1:]) {
			t.Errorf("after %q was listed, the member has %q", step[0], l.record.Own)
		}
	}
}

func TestPlainAt(t *testing.T) {
	plain := New("", flags.Cluster{Listen: urls("http://127.0.0.1:1 https://192.0.2.1:1 http://0.0.0.0:2 https://0.0.0.0:3")}).PlainAt()
	for address, want := range map[string]bool{"127.0.0.1:1": true, "192.0.2.1:1": false, "192.0.2.1:2": true, "127.0.0.1:3": false} {
		if plain(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))) != want {
			t.Errorf("plaintext at %s: want %v", address, want)
		}
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(`{"Flag":["http://a:1"],"Own":[""],"Others":["https://b:1"]}`)
	f.Add(`{"Own":[`)
	f.Fuzz(func(t *testing.T, text string) {
		l := New(t.TempDir(), flags.Cluster{Listen: urls("http://a:1"), Advertise: urls("http://a:1")})
		if err := os.WriteFile(filepath.Join(l.dir, fileName), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		known, err := l.load()
		if got, _ := l.choose([]string{"http://a:1"}, known); len(got) == 0 || err != nil && kv.KindOf(err) != kv.Corruption {
			t.Errorf("%q, %v", got, err)
		}
	})
}
