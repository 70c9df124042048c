package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/kvd-db/kvd/kv"
)

// keychain passes the credentials of the AWS SDK to the S3 library. If their source fails, it never
// continues with another identity.
type keychain struct {
	source *aws.CredentialsCache // nil if requests are anonymous
	name   string                // of the source, for messages
	// optional means that nothing is configured, so that the source is the instance's role. A
	// machine may have none.
	optional bool
	worked   atomic.Bool
	absent   atomic.Pointer[string] // why the machine has no role; nil until that is known
}

// errCredentials marks a failure of a service or program that issues credentials. It may pass.
var errCredentials = errors.New("cannot get S3 credentials")

// programOutput matches the part of the SDK's error that quotes a program's output, with its secret.
var programOutput = regexp.MustCompile(`(?s)parse failed of process output:.*`)

// RetrieveWithCredContext implements credentials.Provider.
func (k *keychain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	anonymous := credentials.Value{SignerType: credentials.SignatureAnonymous}
	if k.source == nil || k.absent.Load() != nil {
		return anonymous, nil
	}
	ctx := context.Background()
	if cc != nil && cc.Context != nil {
		ctx = cc.Context
	}
	c, err := k.source.Retrieve(ctx)
	if err == nil {
		k.worked.Store(true)
		return credentials.Value{
			AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey,
			SessionToken: c.SessionToken, SignerType: credentials.SignatureV4,
		}, nil
	}
	why := programOutput.ReplaceAllString(err.Error(), "the output of credential_process is not valid JSON")
	var status int
	if response := interface{ HTTPStatusCode() int }(nil); errors.As(err, &response) {
		status = response.HTTPStatusCode()
	}
	var unread *fs.PathError
	switch throttled := retry.IsErrorThrottles(retry.DefaultThrottles).IsErrorThrottle(err).Bool(); {
	case k.worked.Load(), ctx.Err() != nil, throttled, status == http.StatusTooManyRequests, status >= 500:
		// These failures may pass, so they are retried. In particular, a role that has worked is
		// never taken for absent, which would turn the requests anonymous.
	case k.optional:
		k.absent.Store(&why)
		return anonymous, nil
	case status >= 400, errors.As(err, &unread):
		return anonymous, kv.Errorf(kv.Denied, "%v from %s (%s): check its settings", errCredentials, k.name, why)
	}
	return anonymous, fmt.Errorf("%w from %s (%s): check its settings, or raise --retry-for",
		errCredentials, k.name, why)
}

// Retrieve implements credentials.Provider.
func (k *keychain) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

// IsExpired implements credentials.Provider. It leaves the caching to the SDK.
func (k *keychain) IsExpired() bool { return true }

// forget drops the credentials after a server has refused them, and reports whether the next
// request may get others.
func (k *keychain) forget() bool {
	if k.source == nil || k.source.IsCredentialsProvider(awscredentials.StaticCredentialsProvider{}) {
		return false
	}
	k.source.Invalidate()
	k.absent.Store(nil)
	return true
}

// advice returns the remedy for a request that was refused.
func (k *keychain) advice() string {
	const remedy = ", so set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
	if why := k.absent.Load(); why != nil {
		return fmt.Sprintf("no credentials were found (%s: %s)%s", k.name, *why, remedy)
	} else if k.optional && !k.worked.Load() {
		return "no credentials were found" + remedy
	}
	return "check the credentials from " + k.name + ", and their permissions"
}
