package machine

import (
	"fmt"
	"os"
	"syscall"
)

// pathByDirectory returns the path of the statistics file for the device that holds dir, or "" if
// dir is not a directory.
func pathByDirectory(dir string) string {
	var st syscall.Stat_t
	if info, err := os.Stat(dir); err != nil || !info.IsDir() || syscall.Stat(dir, &st) != nil {
		return ""
	}
	major, minor := (st.Dev>>8)&0xfff, st.Dev&0xff|(st.Dev>>12)&0xfff00
	return fmt.Sprintf("/sys/dev/block/%d:%d/stat", major, minor)
}
