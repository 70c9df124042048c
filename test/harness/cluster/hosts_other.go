//go:build !linux

package cluster

import "testing"

// MainInOwnNetwork runs a package's tests. Only Linux has network namespaces, so NewOnHosts skips.
func MainInOwnNetwork(m *testing.M) int { return m.Run() }
