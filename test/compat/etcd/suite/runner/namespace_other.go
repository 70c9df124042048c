//go:build !linux

package main

import (
	"context"
	"errors"
	"os/exec"
)

const insideNamespace = "-inside-namespace"

func canIsolate() bool { return false }

func command(ctx context.Context, _ bool, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, argv[0], argv[1:]...)
}

func enterNamespace([]string) error { return errors.ErrUnsupported }
