//go:build !linux && !darwin

package cgroup

func physicalMemory() int64 { return 0 }
