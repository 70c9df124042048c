//go:build !linux && !darwin

package host

func diskRoom(string) (free, size int64, known bool) { return 0, 0, false }
