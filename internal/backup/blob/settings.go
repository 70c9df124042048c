package blob

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/kvd-db/kvd/kv"
)

// settings are the AWS variables and files, as the AWS SDK reads them.
type settings struct {
	env      config.EnvConfig
	profile  config.SharedConfig
	region   string
	endpoint string         // of S3; empty for Amazon's
	general  string         // the endpoint of all services that have none of their own
	roots    *x509.CertPool // nil without a CA bundle
}

// neverEmpty lists the variables for which the SDK takes an empty value as none. An unset shell
// variable would then select another server or another identity.
var neverEmpty = []string{
	"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL_STS",
	"AWS_CA_BUNDLE", "AWS_REGION", "AWS_DEFAULT_REGION",
	"AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE",
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
	"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
	"AWS_EC2_METADATA_DISABLED", "AWS_EC2_METADATA_SERVICE_ENDPOINT",
}

// loadConfig ignores the defaults mode, whose value "auto" would ask the instance metadata service.
func loadConfig(options ...func(*config.LoadOptions) error) (aws.Config, error) {
	c, err := config.LoadDefaultConfig(context.Background(),
		append(options, config.WithDefaultsMode(aws.DefaultsModeLegacy))...)
	if err != nil {
		return c, kv.Errorf(kv.Denied, "cannot load the AWS profile %q (%v): check AWS_PROFILE, the files in ~/.aws, and the other AWS_ variables",
			cmp.Or(os.Getenv("AWS_PROFILE"), config.DefaultSharedConfigProfile), err)
	}
	return c, nil
}

func loadSettings() (*settings, error) {
	for _, name := range neverEmpty {
		if value, set := os.LookupEnv(name); set && value == "" {
			return nil, kv.Errorf(kv.Invalid, "%s is empty: give it a value or unset it", name)
		}
	}
	// The SDK would ignore the half.
	if (os.Getenv("AWS_ACCESS_KEY_ID") == "") != (os.Getenv("AWS_SECRET_ACCESS_KEY") == "") {
		return nil, kv.Errorf(kv.Denied, "the S3 credentials are incomplete: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	c, err := loadConfig(config.WithCredentialsProvider(aws.AnonymousCredentials{}))
	if err != nil {
		return nil, err
	}
	s := &settings{region: c.Region, general: aws.ToString(c.BaseEndpoint)}
	for _, source := range c.ConfigSources {
		switch source := source.(type) {
		case config.EnvConfig:
			s.env = source
		case config.SharedConfig:
			s.profile = source
		}
	}
	// These methods only look up fields, and never fail.
	if ignore, _, _ := config.GetIgnoreConfiguredEndpoints(context.Background(), c.ConfigSources); !ignore {
		ofEnv, _, _ := s.env.GetServiceBaseEndpoint(context.Background(), "S3")
		ofProfile, _, _ := s.profile.GetServiceBaseEndpoint(context.Background(), "S3")
		s.endpoint = cmp.Or(ofEnv, s.env.BaseEndpoint, ofProfile, s.general)
	}
	if client, ok := c.HTTPClient.(*awshttp.BuildableClient); ok { // the SDK makes a client only for a CA bundle
		s.roots = client.GetTransport().TLSClientConfig.RootCAs
	}
	return s, nil
}

// trusted returns the certificate authorities of S3 and of the services that issue credentials.
func (s *settings) trusted() *x509.CertPool {
	if s.roots != nil {
		return s.roots.Clone()
	}
	system, _ := x509.SystemCertPool() // nil if there is none
	return publicRoots(system)
}

// keychain returns the credentials that the SDK selects for a server.
func (s *settings) keychain(onAmazon bool, timeout time.Duration) (*keychain, error) {
	client := awshttp.NewBuildableClient().WithTimeout(timeout).WithTransportOptions(func(t *http.Transport) {
		t.TLSClientConfig.RootCAs = s.trusted()
	})
	options := []func(*config.LoadOptions) error{
		config.WithHTTPClient(client), config.WithDefaultRegion(defaultRegion),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.Client = atEndpoint(o.Client, s.general)
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.Client = atEndpoint(o.Client, s.general)
		}),
	}
	k, p := &keychain{}, &s.profile
	switch {
	case s.env.Credentials.HasKeys():
		k.name = "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN"
	case p.Credentials.HasKeys() ||
		cmp.Or(p.RoleARN, p.CredentialProcess, p.SSOSessionName, p.SSOStartURL, p.LoginSession) != "":
		// Unless the profile is named here, the SDK prefers a container's web identity to it.
		k.name = "the AWS profile \"" + p.Profile + "\""
		options = append(options, config.WithSharedConfigProfile(p.Profile))
	case s.env.WebIdentityTokenFilePath != "":
		k.name = "the role of AWS_WEB_IDENTITY_TOKEN_FILE"
	case cmp.Or(s.env.ContainerCredentialsRelativePath, s.env.ContainerCredentialsEndpoint) != "":
		k.name = "the container's role"
	default:
		k.name = "the instance's role"
	}
	c, err := loadConfig(options...)
	if err != nil {
		return nil, err
	}
	k.optional = aws.IsCredentialsProvider(c.Credentials, (*ec2rolecreds.Provider)(nil))
	// Another server sees the machine's role only if the user has named a metadata service.
	if !k.optional || onAmazon || cmp.Or(s.env.EC2IMDSEndpoint, p.EC2IMDSEndpoint) != "" {
		k.source, _ = c.Credentials.(*aws.CredentialsCache) // the SDK caches every source
	}
	return k, nil
}

// atEndpoint sends the requests for a role to another provider's general endpoint, as AWS's command
// line does. The SDK creates its STS client before it reads that setting, and would ask Amazon.
func atEndpoint[Client any](client Client, general string) Client {
	c, ok := any(client).(*sts.Client)
	u, err := url.Parse(general)
	if !ok || general == "" || c.Options().BaseEndpoint != nil || err == nil && isAmazon(u) {
		return client
	}
	return any(sts.New(c.Options(), func(o *sts.Options) { o.BaseEndpoint = &general })).(Client)
}
