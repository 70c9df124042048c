//go:build linux || darwin

package cgroup

import "testing"

func TestPhysicalMemoryIsDetected(t *testing.T) {
	if got := physicalMemory(); got < 64<<20 {
		t.Errorf("the machine has %d bytes of memory", got)
	}
}
