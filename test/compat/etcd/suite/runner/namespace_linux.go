package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// insideNamespace is the first argument with which the runner starts itself in new namespaces.
const insideNamespace = "-inside-namespace"

func canIsolate() bool { return command(context.Background(), true).Run() == nil }

// command prepares a program, in namespaces of its own if isolated is set. The PID namespace ends
// all processes that the program leaves behind.
func command(ctx context.Context, isolated bool, argv ...string) *exec.Cmd {
	if !isolated {
		return exec.CommandContext(ctx, argv[0], argv[1:]...)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append([]string{insideNamespace}, argv...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return cmd
}

// enterNamespace enables the loopback interface of a new network namespace, and then replaces this
// process with the program in argv, if there is one.
func enterNamespace(argv []string) error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request); err != nil || len(argv) == 0 {
		return err
	}
	return syscall.Exec(argv[0], argv, os.Environ())
}
