//go:build !linux

package mux

import "time"

// Sockets are inspected only on Linux.

func (c *conn) unread() bool             { return false }
func (c *conn) sinceData() time.Duration { return 0 }
