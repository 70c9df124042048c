package testenv

import (
	"os"
	"strings"
)

// nowhere is a loopback URL at which no server can listen.
const nowhere = "http://127.0.0.1:0"

// IsolateAWS replaces the AWS settings of this process and its children, so that an s3:// location
// reaches neither Amazon, the instance metadata service nor the developer's credentials. A test
// then points single variables at its own servers.
func IsolateAWS() {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			_ = os.Unsetenv(name) // it fails only for an invalid name
		}
	}
	for name, value := range map[string]string{
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT": nowhere,
		"AWS_ENDPOINT_URL": nowhere, "AWS_ENDPOINT_URL_STS": nowhere, "AWS_ENDPOINT_URL_SIGNIN": nowhere,
		"AWS_ENDPOINT_URL_SSO": nowhere, "AWS_ENDPOINT_URL_SSO_OIDC": nowhere,
	} {
		_ = os.Setenv(name, value) // the names are valid
	}
}
