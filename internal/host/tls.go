package host

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

const (
	// certsCheckEvery is the interval at which the certificate files are reloaded.
	certsCheckEvery = 2 * time.Second
	// Starting expiryWarnBefore before a certificate expires, a warning is logged every
	// expiryWarnEvery.
	expiryWarnBefore = 30 * 24 * time.Hour
	expiryWarnEvery  = 6 * time.Hour
)

// Dialer returns the TLS dialer for connections to other nodes, or nil if the node has no
// certificates.
func (n *Network) Dialer() *certs.Dialer {
	if n.Certs == nil || n.PeerDialer != nil {
		return n.PeerDialer
	}
	if n.Insecure {
		return n.Certs.NodeDialer(func(string) certs.Security { return certs.TLSOrPlain })
	}
	return n.Certs.NodeDialer(nil)
}

// acceptsPlaintext reports whether connections without TLS are served.
func (n *Network) acceptsPlaintext() bool { return n.Certs == nil || n.Insecure }

// HasCerts reports whether this node has certificates and thus serves TLS.
func (h *Host) HasCerts() bool { return h.options.Network.Certs != nil }

// ReloadCerts reloads the certificates immediately instead of at the next periodic check. It may be
// called only if HasCerts is true.
func (h *Host) ReloadCerts() { h.tls.reload(h.tls.folder, "node") }

// WatchCerts makes a started host reload a further set of certificates, and report their expiry as it does
// that of its own. name labels them in the metric, the log and the status. A second call with it has no effect.
func (h *Host) WatchCerts(name string, f *certs.Folder) { h.tls.add(f, name, name+"-") }

// certificates keeps the node's TLS certificates current, and reports their expiry.
type certificates struct {
	folder   *certs.Folder // nil without TLS
	insecure bool          // plaintext connections are accepted too
	log      hclog.Logger
	clients  *clientCerts

	// These are set by start.
	acceptor *certs.Acceptor // nil without TLS
	metrics  prometheus.Registerer
	stopped  <-chan struct{}
	cancel   context.CancelFunc
	watchers sync.WaitGroup

	mu      sync.Mutex
	watched []expiring
}

// expiring is one series of the expiry metric.
type expiring struct {
	name   string
	expiry func() (at time.Time, remedy string)
}

func (c *certificates) reload(folder *certs.Folder, name string) {
	log := c.log.Named("certs")
	if changed, err := folder.Reload(); err != nil {
		log.Error("failed to reload certificates; keeping the old ones",
			"error", kv.AsError(err).Message, "certificate", name)
	} else if changed {
		own, _ := folder.Expires()
		log.Info("loaded new certificates", "expires", own.Format(time.RFC3339), "certificate", name)
	}
}

// start sets up the TLS acceptor, and watches the node's own certificates.
func (c *certificates) start(metrics prometheus.Registerer) {
	ctx, cancel := context.WithCancel(context.Background())
	c.metrics = metrics
	c.stopped = ctx.Done()
	c.cancel = cancel
	if c.folder == nil {
		return
	}
	if c.insecure {
		c.log.Warn(
			"plaintext connections are also accepted and have full access; remove --insecure once all nodes and clients have certificates")
	}
	c.acceptor = certs.NewAcceptor(c.folder)
	c.add(c.folder, "node", "")
}

// add watches a folder until stop is called. prefix begins the names of all but its own certificate.
func (c *certificates) add(f *certs.Folder, name, prefix string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.watched, func(x expiring) bool { return x.name == name }) {
		return
	}
	all := []expiring{
		{name, func() (time.Time, string) { own, _ := f.Expires(); return own, f.Renewal("node") }},
		{prefix + "ca", func() (time.Time, string) { _, ca := f.Expires(); return ca, f.Renewal("ca") }},
		{prefix + "other", f.OtherExpiry},
	}
	for _, x := range all {
		c.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "kvd_certificate_expires_seconds",
			Help:        "Seconds until a certificate that this node presents or trusts expires; negative once it has expired.",
			ConstLabels: prometheus.Labels{"certificate": x.name},
		}, func() float64 { end, _ := x.expiry(); return time.Until(end).Seconds() }))
	}
	c.watched = append(c.watched, all...)
	c.watchers.Go(func() { c.watch(f, name, all) })
}

func (c *certificates) watch(f *certs.Folder, name string, all []expiring) {
	log, warned := c.log.Named("certs"), make([]time.Time, len(all))
	for {
		for i, x := range all {
			now := time.Now()
			end, remedy := x.expiry()
			switch due := now.Sub(warned[i]) >= expiryWarnEvery; {
			case now.After(end) && (due || warned[i].Before(end)):
				log.Error("a certificate has expired, so new connections fail; "+remedy, "expired",
					end.Format(time.RFC3339))
				warned[i] = now
			case end.Sub(now) < expiryWarnBefore && due:
				log.Warn("a certificate expires soon; "+remedy, "expires", end.Format(time.RFC3339))
				warned[i] = now
			}
		}
		select {
		case <-c.stopped:
			return
		case <-time.After(certsCheckEvery):
			c.reload(f, name)
		}
	}
}

// stop ends the periodic reloads.
func (c *certificates) stop() {
	if c.cancel != nil {
		c.cancel()
	}
	c.watchers.Wait()
}

// problems returns a problem for each expired certificate, and advice for each that expires soon.
// The report can still reach the core's leader, because established connections outlive the
// certificate.
func (c *certificates) problems() (found []kv.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.watched {
		end, remedy := x.expiry()
		switch left := time.Until(end); {
		case left < 0:
			found = append(found, kv.Problem{Sort: kv.ProblemCertificates, Text: fmt.Sprintf(
				"its %s certificate expired at %s, so new connections fail; %s",
				x.name, end.UTC().Format(time.RFC3339), remedy)})
		case left < expiryWarnBefore:
			found = append(found, kv.Problem{Sort: kv.SortAdvice, Text: fmt.Sprintf(
				"its %s certificate expires at %s; %s", x.name, end.UTC().Format(time.RFC3339), remedy)})
		}
	}
	return found
}
