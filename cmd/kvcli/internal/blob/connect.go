package blob

import (
	"cmp"
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"net/url"
	"os"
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
	endpoint := cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), amazon)
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, kv.Errorf(kv.Invalid, "the S3 endpoint is not valid: specify https://HOST[:PORT] or http://HOST[:PORT]")
	}
	transport, err := newTransport(u.Scheme == "https", cmp.Or(o.Timeout, kv.RequestTimeoutDefault))
	if err != nil {
		return nil, err
	}
	client, err := minio.NewCore(u.Host, &minio.Options{
		Creds: credentials.NewChainCredentials(providers(s3utils.IsAmazonEndpoint(*u))), Secure: u.Scheme == "https",
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")), Transport: transport, MaxRetries: requestTries,
	})
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "the S3 endpoint %s is not valid: %v", endpoint, err)
	}
	return &bucket{client: client, name: name, retryFor: o.RetryFor}, nil
}

// providers returns the sources of credentials, in order. The instance metadata service is asked
// only for Amazon's own endpoints, so that another server never sees the machine's role.
func providers(onAmazon bool) []credentials.Provider {
	all := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	role := cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	if role != "" || onAmazon && !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		all = append(all, &credentials.IAM{})
	}
	return all
}

func newTransport(secure bool, timeout time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	t.ResponseHeaderTimeout = 0
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return impatient{c, timeout}, nil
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

// impatient is a connection that fails when nothing is transferred for a while. Unlike a timeout
// for the whole request, this suits every object size and bandwidth.
type impatient struct {
	net.Conn
	timeout time.Duration
}

func (c impatient) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // Read reports a closed connection
	return c.Conn.Read(b)
}

func (c impatient) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // this also extends the read that awaits the response
	return c.Conn.Write(b)
}
