package host

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/certs"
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
	if n.Certs == nil {
		return nil
	}
	return n.Certs.NodeDialer(n.Insecure)
}

// acceptsPlaintext reports whether connections without TLS are served.
func (n *Network) acceptsPlaintext() bool { return n.Certs == nil || n.Insecure }

// HasCerts reports whether this node has certificates and thus serves TLS.
func (h *Host) HasCerts() bool { return h.options.Network.Certs != nil }

// ReloadCerts reloads the certificates immediately instead of at the next periodic check. It may be
// called only if HasCerts is true.
func (h *Host) ReloadCerts() {
	folder, log := h.options.Network.Certs, h.options.Log.Named("certs")
	if changed, err := folder.Reload(); err != nil {
		log.Error("failed to reload certificates; keeping the old ones", "why", kv.AsError(err).Message, "error", kv.AsError(err).Message)
	} else if changed {
		own, _ := folder.Expires()
		log.Info("loaded new certificates", "expires", own.Format(time.RFC3339))
	}
}

// startTLS sets up the TLS acceptor, and reloads the certificates periodically until the host is
// closed.
func (h *Host) startTLS() {
	folder := h.options.Network.Certs
	if folder == nil {
		return
	}
	if h.options.Network.Insecure {
		h.options.Log.Warn("plaintext connections are also accepted and have full access; remove --insecure once all nodes and clients have certificates")
	}
	h.net.acceptor = certs.NewAcceptor(folder)
	expiries := map[string]func() time.Time{
		"node": func() time.Time { own, _ := folder.Expires(); return own },
		"ca":   func() time.Time { _, ca := folder.Expires(); return ca },
	}
	for name, expires := range expiries {
		h.AddMetrics(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kvd_certificate_expires_seconds", Help: "Seconds until the certificate of this node or of its CA expires; negative once it has expired.",
			ConstLabels: prometheus.Labels{"certificate": name},
		}, func() float64 { return time.Until(expires()).Seconds() }))
	}
	ctx, stop := context.WithCancel(context.Background())
	h.net.stopTLS = stop
	h.group.Go(func() { h.watchCerts(ctx, expiries) })
}

func (h *Host) watchCerts(ctx context.Context, expiries map[string]func() time.Time) {
	log, warned := h.options.Log.Named("certs"), map[string]time.Time{}
	for {
		for name, expires := range expiries {
			now, end := time.Now(), expires()
			switch due := now.Sub(warned[name]) >= expiryWarnEvery; {
			case now.After(end) && (due || warned[name].Before(end)):
				log.Error("a certificate has expired, so new connections fail; "+h.options.Network.Certs.Renewal(name), "expired", end.Format(time.RFC3339))
				warned[name] = now
			case end.Sub(now) < expiryWarnBefore && due:
				log.Warn("a certificate expires soon; "+h.options.Network.Certs.Renewal(name), "expires", end.Format(time.RFC3339))
				warned[name] = now
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(certsCheckEvery):
			h.ReloadCerts()
		}
	}
}
