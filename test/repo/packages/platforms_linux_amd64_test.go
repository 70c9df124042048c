package packages

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Test32Bit runs a program for 386, which aligns its fields as 32-bit Arm does.
func Test32Bit(t *testing.T) {
	dir := t.TempDir()
	example, data := dir+"/example", dir+"/data"
	shell(t, repository, "CGO_ENABLED=0 GOARCH=386 go build -o '"+example+"' ./examples/embedding")
	address := readUnit(t).start(t, t.TempDir()).ready(t)
	if got := output(t, exec.Command(example, address)); got != "run 1" {
		t.Errorf("the client prints %q", got)
	}
	if p := start(t, exec.Command(example, data)); p.end(t) != 1 || !strings.Contains(read(t, p.log), "build for 64 bits") {
		t.Error("an embedded node must be refused with a remedy")
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("the refused node has created its directory")
	}
}
