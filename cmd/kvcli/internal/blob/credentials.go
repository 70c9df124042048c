package blob

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/kvd-db/kvd/kv"
)

// keychain takes the credentials from the first source that is configured. The library's own chain
// discards the errors of its sources, and continues with another identity or with none.
type keychain struct {
	// onAmazon allows the instance metadata service, so that another server never sees the
	// machine's role.
	onAmazon bool
	current  credentials.Provider // nil without credentials; the library serializes its calls
	advice   atomic.Value         // a string that names the source, for a request that is refused
}

// errCredentials marks a failure of a service or program that issues credentials. It may pass.
var errCredentials = errors.New("cannot get S3 credentials")

var (
	// The library reports these conditions only as text.
	noProfile = regexp.MustCompile(`^section .* does not exist|is not defined$`)
	// Errors of the file's parser quote a line, which may hold a secret.
	badLine = regexp.MustCompile(`^(key-value delimiter not found|empty key name|missing closing key quote|unclosed section)`)
)

// RetrieveWithCredContext implements credentials.Provider.
func (k *keychain) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	found := func(source credentials.Provider, name string) bool {
		k.current = nil
		if v, err = source.RetrieveWithCredContext(cc); err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			k.current = source
			k.advice.Store("check the credentials from " + name + ", and their permissions")
		}
		return k.current != nil
	}
	if found(&credentials.EnvAWS{}, "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN") {
		return v, nil
	} else if v.AccessKeyID != "" || v.SecretAccessKey != "" {
		return v, kv.Errorf(kv.Denied, "the S3 credentials are incomplete: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	profile := fmt.Sprintf("the AWS profile %q", cmp.Or(os.Getenv("AWS_PROFILE"), "default"))
	const files = "check AWS_PROFILE, and ~/.aws or AWS_SHARED_CREDENTIALS_FILE"
	var unread *fs.PathError
	switch {
	case found(&credentials.FileAWSCredentials{}, profile):
		return v, nil
	case err == nil:
		err = errors.New("it has no keys")
	case badLine.MatchString(err.Error()):
		return v, kv.Errorf(kv.Denied, "a file with S3 credentials is malformed (%s): %s", badLine.FindString(err.Error()), files)
	case !noProfile.MatchString(err.Error()) && (!errors.As(err, &unread) || unread.Op != "open"):
		return v, fmt.Errorf("%w from %s (%v): %s", errCredentials, profile, err, files)
	case os.Getenv("AWS_PROFILE") != "":
		return v, kv.Errorf(kv.Denied, "%v from %s (%v): %s", errCredentials, profile, err, files)
	}
	tried := fmt.Sprintf("%s: %v", profile, err)
	for _, role := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		if os.Getenv(role) == "" {
			continue
		} else if found(&credentials.IAM{}, role) {
			return v, nil
		}
		return v, fmt.Errorf("%w for the role (%v): check %s", errCredentials, cmp.Or(err, errors.New("the response has no keys")), role)
	}
	if k.onAmazon && !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		if found(&credentials.IAM{}, "the instance's role") {
			return v, nil
		}
		tried += fmt.Sprintf("; the instance's role: %v", err)
	}
	k.advice.Store("no credentials were found (" + tried + "), so set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

// Retrieve implements credentials.Provider.
func (k *keychain) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

// IsExpired implements credentials.Provider.
func (k *keychain) IsExpired() bool { return k.current == nil || k.current.IsExpired() }
