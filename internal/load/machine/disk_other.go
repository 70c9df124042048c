//go:build !linux

package machine

// pathByDirectory returns "", because the lookup needs Linux device numbers.
func pathByDirectory(string) string { return "" }
