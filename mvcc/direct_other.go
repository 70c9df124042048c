//go:build !linux

package mvcc

import "errors"

func setDirect(uintptr, bool) error { return errors.ErrUnsupported }
