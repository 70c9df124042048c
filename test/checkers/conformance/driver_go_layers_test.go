package conformance

import (
	"context"
	"fmt"
	"net/url"

	"github.com/kvd-db/kvd/client"
)

// openGoClient passes the certificates as an option or in the connection string.
func openGoClient(p *program, as login) (*client.Client, error) {
	target := pick(p, p.addresses...)
	var options []client.Option
	if as.certs != "" && p.oneIn(2) {
		target = "kvd://" + target + "?certs=" + url.QueryEscape(as.certs)
	} else if as.certs != "" {
		options = append(options, client.WithCerts(as.certs))
	}
	if as.token != "" {
		options = append(options, client.WithToken("", as.token))
	}
	return client.Open(p.ctx, target, options...)
}

func (d *goDriver) deleteInBatches(ctx context.Context, db *client.Client, c call) (r result, err error) {
	var reported int64
	r.Number, err = db.DeleteInBatches(ctx, d.rangeOf(c), func(deleted int64, _ client.Range) {
		r.Batches = append(r.Batches, deleted-reported)
		reported = deleted
	})
	if reported != r.Number {
		return r, fmt.Errorf("%d keys were deleted, but %d were reported", r.Number, reported)
	}
	return r, err
}
