//go:build !linux

package main

import "time"

func threadSlice() time.Duration { return 0 }

func setThreadSlice(time.Duration) {}
