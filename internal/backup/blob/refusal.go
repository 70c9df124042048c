package blob

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/kvd-db/kvd/kv"
)

// The responses below 500 that a retry may cure. They include those that the library retries.
var (
	transientStatuses = []int{
		http.StatusConflict, // another conditional write of the object is in flight
		http.StatusRequestTimeout, http.StatusTooManyRequests,
		499, // nginx has lost the connection
	}
	transientCodes = regexp.MustCompile(`Throttl|^SlowDown|^(RequestError|RequestTimeout|RequestLimitExceeded|InternalError|IncompleteBody|BadDigest)$`)
)

// S3 has no quotas, so each server reports its own in another way, and some only in the message.
var (
	fullCode    = regexp.MustCompile(`Quota|StorageFull|InsufficientStorage|InsufficientCapacity`)
	fullMessage = regexp.MustCompile(`(?i)(^| )(quota|storage cap) .*(exceeded|reached)`)
)

// permanent returns the error to report if a retry cannot help, and otherwise nil.
func (b *bucket) permanent(name string, err error) error {
	var certificate *tls.CertificateVerificationError
	if errors.As(err, &certificate) || errors.Is(err, http.ErrSchemeMismatch) {
		return kv.Errorf(kv.Invalid, "%s: %v: check the S3 endpoint and AWS_CA_BUNDLE", b.path(name), err)
	}
	e := minio.ToErrorResponse(err)
	refusal := func(kind kv.Kind, remedy string) error {
		return kv.Errorf(kind, "%s: %s (%s): %s", b.path(name), e.Message, e.Code, remedy)
	}
	switch {
	case kv.KindOf(err) == kv.Denied: // from the keychain
		return err
	case e.Code == minio.NoSuchKey:
		return &fs.PathError{Op: "read", Path: b.path(name), Err: fs.ErrNotExist}
	case e.Code == minio.NoSuchBucket:
		return kv.Errorf(kv.NotFound, "bucket %q does not exist at %s: create it first",
			b.name, b.client.Load().EndpointURL())
	case e.StatusCode == http.StatusPreconditionFailed:
		return &fs.PathError{Op: "create", Path: b.path(name), Err: fs.ErrExist}
	case slices.Contains(transientStatuses, e.StatusCode), transientCodes.MatchString(e.Code):
	case e.StatusCode == http.StatusInsufficientStorage, fullCode.MatchString(e.Code),
		fullMessage.MatchString(e.Message):
		return refusal(kv.DiskFull, "the bucket is full: raise its quota or free some space, and the backup can resume")
	case e.StatusCode == http.StatusRequestEntityTooLarge, e.Code == "EntityTooLarge":
		return refusal(kv.Limit, "the server or a proxy limits the size of an upload: allow 16 MiB (client_max_body_size in nginx), and the backup can resume")
	case e.Code == "RequestTimeTooSkewed":
		return refusal(kv.Denied, "correct this machine's clock")
	case e.Code == "InvalidObjectState":
		return refusal(kv.Denied, "bring the object back from its archive storage class")
	case strings.HasPrefix(e.Code, "KMS.") && e.StatusCode < 500:
		return refusal(kv.Denied, "check the KMS key with which the bucket is encrypted")
	case e.StatusCode == http.StatusForbidden, e.StatusCode == http.StatusUnauthorized,
		strings.HasPrefix(e.Code, "ExpiredToken"),
		e.Code == "InvalidToken", e.Code == "InvalidTokenId", e.Code == "TokenRefreshRequired":
		return refusal(kv.Denied, b.keys.advice())
	case e.StatusCode >= 300 && e.StatusCode < 500, e.StatusCode == http.StatusNotImplemented:
		return refusal(kv.Invalid, "check the S3 endpoint, AWS_REGION and --s3-addressing")
	}
	return nil
}

// renews reports whether a request should be repeated with new credentials. A refused HEAD request
// has no error code, so an expired token looks like any other bad request.
func (b *bucket) renews(failure error) bool {
	kind := kv.KindOf(b.permanent("", failure))
	return minio.ToErrorResponse(failure).StatusCode >= 400 &&
		(kind == kv.Denied || kind == kv.Invalid) && b.keys.forget()
}
