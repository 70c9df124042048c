//go:build !linux

package cluster

import "testing"

func newNamespace(t testing.TB) (inside func(func())) {
	t.Skip("network namespaces need Linux")
	return nil
}
