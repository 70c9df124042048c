package blob

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kvd-db/kvd/kv"
)

// fakeS3 replaces the network for the requests to S3. It ignores ranges and delimiters.
type fakeS3 struct {
	objects map[string]string
	refuse  func(*http.Request) (status int, code string) // 0 lets the request pass
	last    *http.Request
	breaks  bool // the next download ends after two bytes
}

// newFake applies AWS settings, of which those without a value are unset.
func newFake(t *testing.T, settings ...string) *fakeS3 {
	for _, s := range append([]string{"ACCESS_KEY_ID=id", "SECRET_ACCESS_KEY=secret", "REGION=us-east-1"}, settings...) {
		name, value, _ := strings.Cut(s, "=")
		if t.Setenv("AWS_"+name, value); value == "" {
			want(t, os.Unsetenv("AWS_"+name), 0, "")
		}
	}
	return &fakeS3{objects: map[string]string{}, refuse: func(*http.Request) (int, string) { return 0, "" }}
}

func (s *fakeS3) open(t *testing.T, addressing string) Dir {
	d, err := Open("s3://bucket", Options{Addressing: addressing, transport: s})
	want(t, err, 0, "")
	return d
}

func (s *fakeS3) RoundTrip(q *http.Request) (*http.Response, error) {
	out, name := httptest.NewRecorder(), strings.TrimPrefix(q.URL.Path, "/bucket/")
	out.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	stored, exists := s.objects[name]
	etag := fmt.Sprintf(`"%x"`, stored)
	out.Header().Set("ETag", etag)
	switch status, code := s.refuse(q); {
	case status != 0:
		if status == http.StatusMovedPermanently {
			out.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		}
		out.WriteHeader(status)
		fmt.Fprintf(out, "<Error><Code>%s</Code></Error>", code)
	case q.Method == http.MethodPut && exists && q.Header.Get("If-None-Match") != "",
		q.Header.Get("If-Match") != "" && q.Header.Get("If-Match") != etag:
		out.WriteHeader(http.StatusPreconditionFailed)
	case q.Method == http.MethodPut:
		b, _ := io.ReadAll(q.Body)
		s.objects[name] = string(b)
	case q.Method == http.MethodDelete:
		delete(s.objects, name)
		out.WriteHeader(http.StatusNoContent)
	case q.URL.RawQuery != "":
		fmt.Fprint(out, "<ListBucketResult>")
		for name, data := range s.objects {
			fmt.Fprintf(out, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, len(data))
		}
		fmt.Fprint(out, "</ListBucketResult>")
	case exists:
		fmt.Fprint(out, stored)
	default:
		out.WriteHeader(http.StatusNotFound)
	}
	a := out.Result()
	if s.last, a.Request = q, q; s.breaks {
		s.breaks, a.Body = false, io.NopCloser(io.MultiReader(io.LimitReader(a.Body, 2), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return a, nil
}

func want(t *testing.T, err error, kind kv.Kind, words string) {
	t.Helper()
	if kv.KindOf(err) != kind || !strings.Contains(fmt.Sprint(err), words) {
		t.Fatalf("%v, want %v with %q", err, kind, words)
	}
}

func TestOnlyOneWriterWithoutConditions(t *testing.T) {
	for _, mode := range []string{"honor", "ignore", "reject"} {
		s := newFake(t)
		s.refuse = func(q *http.Request) (int, string) {
			if mode == "ignore" {
				q.Header.Del("If-None-Match")
			} else if mode == "reject" && q.Header.Get("If-None-Match") != "" {
				return http.StatusNotImplemented, "NotImplemented"
			}
			return 0, ""
		}
		first := s.open(t, "")
		_, err := first.Claim(t.Context(), false, t.Logf)
		want(t, errors.Join(err, first.Create(t.Context(), "a", []byte("1"))), 0, "")
		if err := first.Create(t.Context(), "a", []byte("2")); !errors.Is(err, fs.ErrExist) || s.objects["a"] != "1" {
			t.Fatalf("%s: the second creation: %v", mode, err)
		}
		release, err := s.open(t, "").Claim(t.Context(), false, t.Logf)
		if mode != "honor" {
			want(t, err, kv.Exists, "conditional writes")
			release, err = s.open(t, "").Claim(t.Context(), true, t.Logf)
		}
		want(t, err, 0, "")
		if release(); len(s.objects) != 1 {
			t.Errorf("%s: probes are left: %v", mode, s.objects)
		}
	}
}

func TestClaimNeedsNoExtraPermission(t *testing.T) {
	for _, forbidden := range []string{"overwrite", "unconditional", "read", "delete"} {
		s := newFake(t)
		s.refuse = func(q *http.Request) (int, string) {
			if forbidden == "delete" { // on a server without conditional writes
				q.Header.Del("If-None-Match")
			}
			_, exists := s.objects[strings.TrimPrefix(q.URL.Path, "/bucket/")]
			if map[string]bool{
				"overwrite":     q.Method == http.MethodPut && exists,
				"unconditional": q.Method == http.MethodPut && q.Header.Get("If-None-Match") == "",
				"read":          q.Method == http.MethodGet && exists,
				"delete":        q.Method == http.MethodDelete,
			}[forbidden] {
				return http.StatusForbidden, "AccessDenied"
			}
			return 0, ""
		}
		for _, value := range []string{"first", "second"} {
			d := s.open(t, "")
			release, err := d.Claim(t.Context(), forbidden == "delete", t.Logf)
			if err != nil {
				t.Errorf("%s is forbidden: %v", forbidden, err)
				break
			}
			if err := d.Create(t.Context(), "a", []byte(value)); (err == nil) != (value == "first") || s.objects["a"] != "first" {
				t.Errorf("%s is forbidden: the %s creation stores %q: %v", forbidden, value, s.objects["a"], err)
			}
			release()
		}
	}
}

func TestMissingFeatures(t *testing.T) {
	s := newFake(t, "REGION=")
	s.objects = map[string]string{"a": "whole", "d/1": "1", "d/2": "22"}
	s.refuse = func(q *http.Request) (int, string) {
		if q.URL.Query().Has("location") || q.URL.Query().Has("list-type") {
			return http.StatusNotImplemented, "NotImplemented"
		}
		return 0, ""
	}
	d := s.open(t, "")
	if all, err := d.List(t.Context()); err != nil || !slices.Equal(all, []Entry{{"a", 5}, {"d/", 0}}) {
		t.Errorf("the listing is %v, %v", all, err)
	}
	s.breaks, d.backend.(*bucket).retryFor = true, time.Minute
	if b, err := d.Read(t.Context(), "a"); err != nil || string(b) != "whole" {
		t.Errorf("a resumed download gives %q, %v", b, err)
	}
	s.refuse = func(*http.Request) (int, string) { clear(s.objects); return 0, "" }
	_, err := d.Claim(t.Context(), false, t.Logf)
	want(t, err, kv.Invalid, "read-after-write")
}

func TestRequestsGoToTheEndpoint(t *testing.T) {
	for _, c := range []struct{ endpoint, region, addressing, url string }{
		{"https://s3.eu-west-1.amazonaws.com", "us-east-2", "", "bucket.s3.eu-west-1.amazonaws.com/a"},
		{"https://s3.dualstack.eu-west-1.amazonaws.com", "", "path", "s3.dualstack.eu-west-1.amazonaws.com/bucket/a"},
		{"", "", "", "bucket.s3.dualstack.eu-west-1.amazonaws.com/a"},
		{"https://s3.test", "", "virtual", "bucket.s3.test/a"},
	} {
		s := newFake(t, "ENDPOINT_URL="+c.endpoint, "REGION="+c.region)
		s.refuse = func(q *http.Request) (int, string) {
			if q.URL.Query().Has("location") {
				return http.StatusForbidden, "AccessDenied"
			} else if !strings.Contains(q.Header.Get("Authorization"), "/eu-west-1/") {
				return http.StatusMovedPermanently, "PermanentRedirect"
			}
			return 0, ""
		}
		if err := s.open(t, c.addressing).Replace(t.Context(), "a", []byte("1")); err != nil || s.last.URL.String() != "https://"+c.url {
			t.Errorf("%+v: %s, %v", c, s.last.URL, err)
		}
	}
}

func TestReplacingUnderAPolicy(t *testing.T) {
	for _, allowed := range [][]string{{"If-None-Match", "If-Match"}, {"If-None-Match"}} {
		s := newFake(t)
		s.refuse = func(q *http.Request) (int, string) {
			if q.Method == http.MethodPut && !slices.ContainsFunc(allowed, func(h string) bool { return q.Header.Get(h) != "" }) {
				return http.StatusForbidden, "AccessDenied"
			}
			return 0, ""
		}
		d := s.open(t, "")
		want(t, d.Replace(t.Context(), "a", []byte("1")), 0, "")
		if err := d.Replace(t.Context(), "a", []byte("2")); len(allowed) == 1 {
			want(t, err, kv.Denied, "conditional write (If-Match)")
		} else if err != nil || s.objects["a"] != "2" {
			t.Errorf("the object is %q: %v", s.objects["a"], err)
		}
	}
}

func TestRefusalsAreClassified(t *testing.T) {
	b := newFake(t).open(t, "").backend.(*bucket)
	for _, c := range []struct {
		status        int
		code, message string
		kind          kv.Kind // 0 for an error that is retried
		words         string
	}{
		{400, "XMinioAdminBucketQuotaExceeded", "", kv.DiskFull, "raise its quota"},
		{403, "QuotaExceeded", "", kv.DiskFull, "raise its quota"},
		{403, "AccessDenied", "Forbidden: Bucket size quota is reached", kv.DiskFull, "raise its quota"},
		{507, "", "", kv.DiskFull, "full"},
		{413, "413 Request Entity Too Large", "", kv.Limit, "size of an upload"},
		{400, "EntityTooLarge", "", kv.Limit, "size of an upload"},
		{403, "AccessDenied", "no access to bucket quota", kv.Denied, "credentials"},
		{400, "InvalidArgument", "", kv.Invalid, "endpoint"},
		{499, "", "", 0, ""},
		{429, "QuotaExceeded", "", 0, ""},
		{400, "ThrottlingException", "", 0, ""},
		{400, "KMS.ThrottlingException", "", 0, ""},
		{403, "RequestLimitExceeded", "", 0, ""},
	} {
		want(t, b.permanent("a", minio.ErrorResponse{StatusCode: c.status, Code: c.code, Message: c.message}), c.kind, c.words)
	}
}

// The test runs in simulated time.
func TestOnlySilenceTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &silenceLimit{timeout: time.Second}
		upload := func(kilobytes int, each, thinks time.Duration) error {
			near, far := net.Pipe()
			done := make(chan struct{})
			defer func() { _ = near.Close(); <-done }()
			go func() {
				defer close(done)
				for range kilobytes {
					time.Sleep(each)
					_, _ = io.CopyN(io.Discard, far, 1000)
				}
				time.Sleep(thinks)
				_, _ = far.Write([]byte{1})
			}()
			c := &impatient{Conn: near, silenceLimit: p}
			_, err := c.Write(make([]byte, 1000*kilobytes))
			if err == nil {
				_, err = c.Read([]byte{0})
			}
			return err
		}
		want(t, upload(100, 900*time.Millisecond, 0), 0, "")
		for range 3 { // behind a proxy that takes the whole upload at once
			want(t, upload(100, 0, 7*time.Second), kv.Internal, "timeout")
		}
		want(t, upload(100, 0, 7*time.Second), 0, "")
		want(t, upload(1, 0, 2*time.Second), kv.Internal, "timeout")
	})
}
