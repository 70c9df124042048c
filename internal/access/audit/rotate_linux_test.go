package audit

import (
	"fmt"
	"syscall"
	"testing"
)

// A mount point cannot be renamed, so each age makes another step of the rotation fail.
func TestMountedFileLosesNothing(t *testing.T) {
	for age := range filesKept {
		t.Run(fmt.Sprint(age), func(t *testing.T) {
			f, write := fullFiles(t)
			path := f.name(age)
			if err := syscall.Mount(path, path, "", syscall.MS_BIND, ""); err != nil {
				t.Skipf("cannot mount a file: %v", err)
			}
			unmount := func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) }
			defer unmount()
			checkFailedRotation(t, f, write, unmount)
		})
	}
}
