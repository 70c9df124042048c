package blob

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/kvd-db/kvd/kv"
)

const (
	amazon        = "https://s3.amazonaws.com"
	defaultRegion = "us-east-1"
	// requestTries is how often the library sends one request, such as a page of a listing, before
	// the whole operation is retried.
	requestTries = 5
)

func openBucket(name string, o Options) (*bucket, error) {
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, kv.Errorf(kv.Invalid, "%q is not a bucket name (%v): specify s3://bucket/prefix", name, err)
	}
	s, err := loadSettings()
	if err != nil {
		return nil, err
	}
	endpoint, timeout := cmp.Or(o.Endpoint, s.endpoint), cmp.Or(o.Timeout, kv.RequestTimeoutDefault)
	u, err := url.Parse(cmp.Or(endpoint, amazon))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
		u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, kv.Errorf(kv.Invalid, "the S3 endpoint is not valid: specify https://HOST[:PORT] or http://HOST[:PORT]")
	}
	lookup, ok := addressing[cmp.Or(o.Addressing, "auto")]
	if !ok {
		return nil, kv.Errorf(kv.Invalid, "--s3-addressing %q: must be auto, path or virtual", o.Addressing)
	}
	if o.transport == nil {
		if o.transport, err = newTransport(s, u.Scheme == "https", timeout); err != nil {
			return nil, err
		}
	}
	// The library derives Amazon's host name from the region, so a region in the endpoint prevails.
	// A profile's region is only a first guess, because it applies to all buckets.
	region := cmp.Or(regionName.FindString(s3utils.GetRegionFromURL(*u)), s.env.Region)
	b := &bucket{name: name, retryFor: o.RetryFor, findsRegion: region == ""}
	if b.keys, err = s.keychain(isAmazon(u), timeout); err != nil {
		return nil, err
	}
	creds := credentials.New(b.keys)
	b.connect = func(region string) error {
		client, err := minio.NewCore(u.Host, &minio.Options{
			Creds: creds, Secure: u.Scheme == "https", Region: region, BucketLookup: lookup,
			Transport: o.transport, MaxRetries: requestTries,
		})
		if err != nil {
			return kv.Errorf(kv.Invalid, "the S3 endpoint %s is not valid: %v", u, err)
		}
		// By default, the library replaces even an explicit endpoint with a dual-stack one.
		client.SetS3EnableDualstack(endpoint == "" || strings.Contains(u.Host, "dualstack"))
		b.client.Store(client)
		return nil
	}
	return b, b.connect(cmp.Or(region, s.region))
}

func isAmazon(u *url.URL) bool { return s3utils.IsAmazonEndpoint(*u) }

var (
	addressing = map[string]minio.BucketLookupType{
		"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
	}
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
	region := cmp.Or(e.Region, current, defaultRegion)
	return region != current && b.connect(region) == nil
}

func newTransport(s *settings, secure bool, timeout time.Duration) (*http.Transport, error) {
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
	if secure && (s.roots != nil || t.TLSClientConfig.RootCAs == nil) {
		t.TLSClientConfig.RootCAs = s.trusted()
	}
	return t, nil
}
