package host

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

const (
	// clientCertLinger is how long a certificate is reported after its last connection has closed, so
	// that programs with short connections are noticed.
	clientCertLinger = time.Hour
	// clientCertsMax limits the certificates that are tracked. Those that expire first have priority.
	clientCertsMax = 1024
	// clientCertsNamed limits the users that a node's advice names.
	clientCertsNamed = 3
)

// clientCerts reports the certificates of clients that expire soon. It also tracks those that do not
// yet, because a connection can last for months after its handshake.
type clientCerts struct {
	log hclog.Logger

	mu   sync.Mutex
	uses map[clientCert]*certUse
}

// clientCert identifies a certificate well enough for a warning.
type clientCert struct {
	user    string
	expires int64 // Unix time
}

type certUse struct {
	open   int       // connections
	opened time.Time // when the last one opened
	closed time.Time // when the last one closed
	warned time.Time
}

// presented records a connection, until the returned function is called.
func (t *clientCerts) presented(user string, expires time.Time) (closed func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cert := clientCert{user, expires.Unix()}
	use := t.uses[cert]
	if use == nil {
		use = &certUse{}
		t.add(cert, use)
	}
	use.open++
	use.opened = time.Now()
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		use.open--
		use.closed = time.Now()
	}
}

// add tracks a certificate, in place of the one that expires last if the table is full.
func (t *clientCerts) add(cert clientCert, use *certUse) {
	t.uses[cert] = use
	if len(t.uses) <= clientCertsMax {
		return
	}
	last := cert
	for c := range t.uses {
		if c.expires > last.expires {
			last = c
		}
	}
	delete(t.uses, last)
}

// expiring returns the certificates that need renewal, the most urgent first. One without connections
// counts as renewed if its user has since connected with a lasting one, and is forgotten after
// clientCertLinger.
func (t *clientCerts) expiring(now time.Time) (soon []clientCert) {
	renewed := map[string]time.Time{}
	for c, use := range t.uses {
		switch {
		case use.open == 0 && now.Sub(use.closed) > clientCertLinger:
			delete(t.uses, c)
		case time.Unix(c.expires, 0).Sub(now) < expiryWarnBefore:
			soon = append(soon, c)
		case use.opened.After(renewed[c.user]):
			renewed[c.user] = use.opened
		}
	}
	soon = slices.DeleteFunc(soon, func(c clientCert) bool {
		return t.uses[c].open == 0 && renewed[c.user].After(t.uses[c].opened)
	})
	slices.SortFunc(soon, func(a, b clientCert) int {
		return cmp.Or(cmp.Compare(a.expires, b.expires), cmp.Compare(a.user, b.user))
	})
	return soon
}

// problems logs the certificates that expire soon, and returns them as one piece of advice. An
// expired one is advice too, because it does not make the cluster unhealthy.
func (t *clientCerts) problems() []kv.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	soon := t.expiring(now)
	var named []string
	for i, c := range soon {
		end := time.Unix(c.expires, 0)
		at, verb := end.UTC().Format(time.RFC3339), "expires"
		if now.After(end) {
			verb = "expired"
		}
		if use := t.uses[c]; now.Sub(use.warned) >= expiryWarnEvery {
			t.log.Warn("a client's certificate needs renewal", "user", c.user, "expires", at)
			use.warned = now
		}
		if i < clientCertsNamed {
			named = append(named, fmt.Sprintf("the client certificate of user %.64q %s at %s", c.user, verb, at))
		}
	}
	if len(soon) == 0 {
		return nil
	}
	if more := len(soon) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("the log names %d more", more))
	}
	return []kv.Problem{{Sort: kv.SortAdvice, Text: strings.Join(named, ", and ") +
		"; issue a new one, and let the client reconnect"}}
}
