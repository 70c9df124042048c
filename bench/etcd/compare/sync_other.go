//go:build !linux

package main

import (
	"errors"
	"os"
)

// writeBack does nothing, because device counters are read only on Linux.
func writeBack() {}

func evict(*os.File) error { return errors.ErrUnsupported }
