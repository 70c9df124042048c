package arch

import (
	"os/exec"
	"strings"
	"testing"
)

// TestOnlyKVCLILinksS3 checks that the server and the packages for users depend on neither the S3
// library, the AWS SDK nor age.
func TestOnlyKVCLILinksS3(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}}{{range .Deps}} {{.}}{{end}}`, "../../../...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	linked := 0
	for line := range strings.Lines(string(out)) {
		if !strings.Contains(line, " github.com/minio/minio-go/") && !strings.Contains(line, " github.com/aws/") && !strings.Contains(line, " filippo.io/age") {
			continue
		}
		linked++
		if pkg, _, _ := strings.Cut(line, " "); !within(strings.TrimPrefix(pkg, module), "cmd/kvcli", "internal/cli", "internal/backup") {
			t.Errorf("%s depends on the S3 library, the AWS SDK or age", pkg)
		}
	}
	if linked == 0 {
		t.Error("kvcli depends on neither: update this test")
	}
}
