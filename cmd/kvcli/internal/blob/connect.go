package blob

import (
	"cmp"
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/kvd-db/kvd/kv"
)

const (
	amazon = "https://s3.amazonaws.com"
	// requestTries is how often the library sends one request, such as a page of a listing, before
	// the whole operation is retried.
	requestTries = 5
)

func openBucket(name string, o Options) (*bucket, error) {
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, kv.Errorf(kv.Invalid, "%q is not a bucket name (%v): specify s3://bucket/prefix", name, err)
	}
	endpoint := cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	u, err := url.Parse(cmp.Or(endpoint, amazon))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, kv.Errorf(kv.Invalid, "the S3 endpoint is not valid: specify https://HOST[:PORT] or http://HOST[:PORT]")
	}
	lookup, ok := addressing[cmp.Or(o.Addressing, "auto")]
	if !ok {
		return nil, kv.Errorf(kv.Invalid, "--s3-addressing %q: must be auto, path or virtual", o.Addressing)
	}
	if o.transport == nil {
		if o.transport, err = newTransport(u.Scheme == "https", cmp.Or(o.Timeout, kv.RequestTimeoutDefault)); err != nil {
			return nil, err
		}
	}
	// The library derives Amazon's host name from the region, so a region in the endpoint prevails.
	region := cmp.Or(regionName.FindString(s3utils.GetRegionFromURL(*u)), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	b := &bucket{name: name, retryFor: o.RetryFor, keys: &keychain{onAmazon: s3utils.IsAmazonEndpoint(*u)}, findsRegion: region == ""}
	creds := credentials.New(b.keys)
	b.connect = func(region string) error {
		client, err := minio.NewCore(u.Host, &minio.Options{
			Creds: creds, Secure: u.Scheme == "https", Region: region, BucketLookup: lookup, Transport: o.transport, MaxRetries: requestTries,
		})
		if err != nil {
			return kv.Errorf(kv.Invalid, "the S3 endpoint %s is not valid: %v", u, err)
		}
		// By default, the library replaces even an explicit endpoint with a dual-stack one.
		client.SetS3EnableDualstack(endpoint == "" || strings.Contains(u.Host, "dualstack"))
		b.client.Store(client)
		return nil
	}
	return b, b.connect(region)
}

var (
	addressing = map[string]minio.BucketLookupType{"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}
	regionName = regexp.MustCompile(`^[a-z-]+-\d+$`)
)

// relocate changes the region if a request has failed because GetBucketLocation is forbidden or not
// implemented. It reports whether the request should be repeated.
func (b *bucket) relocate(ctx context.Context, failure error) bool {
	e := minio.ToErrorResponse(failure)
	if !b.findsRegion || e.StatusCode == 0 || e.StatusCode == http.StatusNotFound || b.permanent("", failure) == nil {
		return false
	}
	current, err := b.client.Load().GetBucketLocation(ctx, b.name) // cached if it has succeeded
	if err != nil && b.permanent("", err) == nil {
		return false
	}
	region := cmp.Or(e.Region, current, "us-east-1")
	return region != current && b.connect(region) == nil
}

func newTransport(secure bool, timeout time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	t.ResponseHeaderTimeout = 0
	shared := &silenceLimit{timeout: timeout}
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &impatient{Conn: c, silenceLimit: shared}, nil
	}
	if file := os.Getenv("AWS_CA_BUNDLE"); secure && file != "" {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		if pem, err := os.ReadFile(file); err != nil || !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, kv.Errorf(kv.Invalid, "cannot read a certificate from %s: check AWS_CA_BUNDLE", file)
		}
	} else if secure && t.TLSClientConfig.RootCAs == nil {
		system, _ := x509.SystemCertPool() // nil if there is none
		t.TLSClientConfig.RootCAs = publicRoots(system)
	}
	return t, nil
}
