package localpath

import (
	"os"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, path := range []string{
		"s3:/b/p", "s3:b", "S3:/b", "s3//b", "s3;//b", `s3:\\b`, "s3::/b", "s3/:/b", " s3:/b", "s3://b", "s3a:b", "gs:/b", "azure:/b",
		"https:/user:hunter2@host/b", "user@host:/backups", "arn:aws:s3:::b",
	} {
		if _, err := Check(path); kv.KindOf(err) != kv.Invalid || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", path, err)
		}
	}
	for _, path := range []string{"", "-", "s3", "s3/b", "s3-copy", "./s3:/b", "/mnt/s3:/b", "daily-10:30/a", "backups//a", "2030-01-02T03:04:05Z"} {
		if warning, err := Check(path); warning != "" || err != nil {
			t.Errorf("%q: %q, %v", path, warning, err)
		}
	}
	if err := os.MkdirAll("s3:/b", 0o700); err != nil {
		t.Fatal(err)
	}
	if warning, err := Check("s3:/b"); warning == "" || err != nil {
		t.Errorf("an existing directory: %q, %v", warning, err)
	}
}
