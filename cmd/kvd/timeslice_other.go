//go:build !linux

package main

import "time"

func threadSlice() (time.Duration, bool) { return 0, false }

func scheduleThreads(time.Duration, bool) {}
