package blob

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/kvd-db/kvd/kv"
)

// issuer serves STS, a container's role and the instance metadata service on the loopback
// interface. The key that it issues names the service.
type issuer struct {
	url      string
	requests atomic.Int64
	failures atomic.Int64 // the number of further requests that get status
	status   int
}

func newIssuer(t *testing.T, status int) *issuer {
	x := &issuer{status: status}
	s := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, q *http.Request) {
		const role = `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":"2099-01-01T00:00:00Z"}`
		x.requests.Add(1)
		switch action := q.FormValue("Action"); {
		case q.URL.Path == "/latest/api/token":
			out.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "600")
			fmt.Fprint(out, "token")
		case x.failures.Add(-1) >= 0:
			out.WriteHeader(x.status)
		case action != "":
			fmt.Fprintf(out, "<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"+
				"<SessionToken>t</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>", action)
		case q.URL.Path == "/container":
			fmt.Fprintf(out, role, "container")
		case strings.HasSuffix(q.URL.Path, "/security-credentials/"):
			fmt.Fprint(out, "role")
		default:
			fmt.Fprintf(out, role, "instance")
		}
	}))
	t.Cleanup(s.Close)
	x.url = s.URL
	return x
}

// fake returns a bucket without keys or a region, for which the issuer provides every service.
func (x *issuer) fake(t *testing.T, settings ...string) *fakeS3 {
	return newFake(t, append([]string{
		"ACCESS_KEY_ID=", "SECRET_ACCESS_KEY=", "REGION=", "ENDPOINT_URL_STS=" + x.url,
		"EC2_METADATA_SERVICE_ENDPOINT=" + x.url, "EC2_METADATA_DISABLED=false",
	}, settings...)...)
}

func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	want(t, os.WriteFile(path, []byte(text), 0o700), 0, "")
	return path
}

func (s *fakeS3) signedWith(t *testing.T, d Dir, key string) {
	t.Helper()
	want(t, d.Replace(t.Context(), "a", []byte("1")), 0, "")
	if got := s.last.Header.Get("Authorization"); key == "" && got != "" || key != "" && !strings.Contains(got, "Credential="+key+"/") {
		t.Errorf("the request is signed with %q, want the key %q", got, key)
	}
}

const roleProfile = `
[profile base]
aws_access_key_id = base
aws_secret_access_key = s
[profile backups]
role_arn = arn:aws:iam::111122223333:role/backups
source_profile = base
[profile plain]
region = us-east-1
`

func TestSourcesOfCredentials(t *testing.T) {
	x := newIssuer(t, 0)
	container := "CONTAINER_CREDENTIALS_FULL_URI=" + x.url + "/container"
	web := " ROLE_ARN=arn:aws:iam::111122223333:role/pod WEB_IDENTITY_TOKEN_FILE=" + file(t, "token")
	for settings, key := range map[string]string{
		"PROFILE=backups ACCESS_KEY_ID=id SECRET_ACCESS_KEY=s": "id",
		"PROFILE=base " + container:                            "base",
		"PROFILE=backups " + container:                         "AssumeRole",
		"PROFILE=backups" + web:                                "AssumeRole",
		"PROFILE=plain" + web:                                  "AssumeRoleWithWebIdentity",
		container + web:                                        "AssumeRoleWithWebIdentity",
		container:                                              "container",
		"":                                                     "instance",
		"EC2_METADATA_DISABLED=true":                           "",
	} {
		t.Run("", func(t *testing.T) {
			s := x.fake(t, append(strings.Fields(settings), "CONFIG_FILE="+file(t, roleProfile), "REGION=us-east-1")...)
			s.signedWith(t, s.open(t, ""), key)
		})
	}
}

// These two rules would send requests to Amazon if they failed, so the test sends none.
func TestOtherProvidersStayApartFromAmazon(t *testing.T) {
	s := &settings{}
	for _, onAmazon := range []bool{false, true} {
		if k, err := s.keychain(onAmazon, time.Second); err != nil || (k.source != nil) != onAmazon {
			t.Errorf("on Amazon: %t; the keychain is %+v, %v", onAmazon, k, err)
		}
	}
	for general, endpoint := range map[string]string{"": "", "https://s3.eu-west-1.amazonaws.com": "", "https://s3.test": "https://s3.test"} {
		if got := aws.ToString(atEndpoint(sts.New(sts.Options{}), general).Options().BaseEndpoint); got != endpoint {
			t.Errorf("with the endpoint %q, STS is at %q", general, got)
		}
	}
}

func TestProfileSelectsTheServer(t *testing.T) {
	config := "CONFIG_FILE=" + file(t, `
[default]
region = eu-north-7
endpoint_url = http://127.0.0.2:0
[profile own]
region = eu-north-7
endpoint_url = http://127.0.0.2:0
services = own
[services own]
s3 =
  endpoint_url = http://127.0.0.3:0
`)
	for settings, host := range map[string]string{
		"ENDPOINT_URL=":                      "127.0.0.2:0",
		"ENDPOINT_URL= PROFILE=own":          "127.0.0.3:0",
		"PROFILE=own":                        "127.0.0.1:0",
		"ENDPOINT_URL_S3=http://127.0.0.4:0": "127.0.0.4:0",
	} {
		t.Run(settings, func(t *testing.T) {
			s := newFake(t, append(strings.Fields(settings), config, "REGION=")...)
			s.signedWith(t, s.open(t, ""), "id")
			if s.last.URL.Host != host || !strings.Contains(s.last.Header.Get("Authorization"), "/eu-north-7/") {
				t.Errorf("the request goes to %s with %v", s.last.URL, s.last.Header)
			}
		})
	}
}

func TestProgramRunsUntilItsKeysAreRefused(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	program := file(t, fmt.Sprintf("#!/bin/sh\nprintf x >>%s\n"+`echo '{"Version":1,"AccessKeyId":"'$(cat %[1]s)'","SecretAccessKey":"s"}'`, runs))
	s := newIssuer(t, 0).fake(t, "REGION=us-east-1", "CONFIG_FILE="+file(t, "[default]\ncredential_process = "+program))
	d := s.open(t, "")
	for range 3 {
		s.signedWith(t, d, "x")
	}
	s.refuse = func(q *http.Request) (int, string) {
		if strings.Contains(q.Header.Get("Authorization"), "Credential=x/") {
			return http.StatusForbidden, "InvalidAccessKeyId"
		}
		return 0, ""
	}
	want(t, d.Create(t.Context(), "b", []byte("1")), 0, "")
	s.signedWith(t, d, "xx")
}

func TestFailedRefreshIsRetried(t *testing.T) {
	x := newIssuer(t, http.StatusNotFound)
	s := x.fake(t, "REGION=us-east-1")
	d := s.open(t, "")
	b := d.backend.(*bucket)
	b.retryFor = time.Minute
	s.signedWith(t, d, "instance")
	x.failures.Store(2)
	b.keys.forget()
	s.signedWith(t, d, "instance")

	// A machine that has never had a role is asked once.
	x.failures.Store(1000)
	d = s.open(t, "")
	s.signedWith(t, d, "")
	before := x.requests.Load()
	if s.signedWith(t, d, ""); x.requests.Load() != before {
		t.Error("the metadata service was asked again")
	}
}

func TestCredentialErrorsAreNamed(t *testing.T) {
	x := newIssuer(t, http.StatusForbidden)
	x.failures.Store(1000)
	profile := func(text string) string { return "CONFIG_FILE=" + file(t, "[default]\n"+text) }
	for settings, words := range map[string]string{
		"":                 "no credentials were found",
		"ACCESS_KEY_ID=id": "incomplete",
		"PROFILE=typo":     `the AWS profile "typo"`,
		"PROFILE=backups CONFIG_FILE=" + file(t, roleProfile):    `cannot get S3 credentials from the AWS profile "backups"`,
		"ROLE_ARN=r WEB_IDENTITY_TOKEN_FILE=no-token":            "no-token",
		"CONTAINER_CREDENTIALS_FULL_URI=" + x.url:                "cannot get S3 credentials from the container's role",
		profile("aws_access_key_id=id"):                          "partial",
		profile("credential_process=echo hidden"):                "not valid JSON",
		profile("aws_access_key_id=id\naws_secret_access_key=s"): "(InvalidToken): check the credentials from the AWS profile",
	} {
		t.Run("", func(t *testing.T) {
			s := x.fake(t, append(strings.Fields(settings), "REGION=us-east-1")...)
			s.refuse = func(*http.Request) (int, string) { return http.StatusBadRequest, "InvalidToken" }
			d, err := Open("s3://bucket", Options{transport: s})
			if err == nil {
				_, err = d.List(t.Context())
			}
			if want(t, err, kv.Denied, words); strings.Contains(err.Error(), "hidden") {
				t.Errorf("%v: it shows a secret", err)
			}
		})
	}
}

func TestEmptyVariablesAreRefused(t *testing.T) {
	for _, name := range neverEmpty {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "")
			_, err := loadSettings()
			want(t, err, kv.Invalid, name+" is empty")
		})
	}
}
