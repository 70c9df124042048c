package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// process is a program that can be killed and started again.
type process struct {
	name, address string
	args          []string

	cmd   *exec.Cmd // nil until it is started
	log   string
	ended chan struct{}
}

// start runs the program, and appends its standard error to the file log.
func (p *process) start(log string) error {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close() // the child has its own descriptor
	cmd := exec.Command(p.args[0], p.args[1:]...)
	// The demo has no TLS.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "KVD_CERTS=") })
	cmd.Stdout = os.Stdout
	cmd.Stderr = file
	cmd.SysProcAttr = endWithParent()
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // being killed is no failure here
		close(ended)
	}()
	p.cmd = cmd
	p.log = log
	p.ended = ended
	return nil
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return p.cmd != nil
	}
}

// awaitReady waits until a kvd node has logged the line that starts with "ready".
func (p *process) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	for {
		text, err := os.ReadFile(p.log)
		if err != nil || strings.Contains("\n"+string(text), "\nready ") {
			return err
		}
		select {
		case <-p.ended:
			return fmt.Errorf("%s exited before it was ready", p.name)
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", p.name, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// kill ends the process, even if it is suspended, and waits for that.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.ended
}

// stop asks the processes to exit, and kills those that have not done so after five seconds.
func stop(all []*process) {
	all = slices.DeleteFunc(slices.Clone(all), func(p *process) bool { return !p.running() })
	for _, p := range all {
		_ = p.cmd.Process.Signal(syscall.SIGTERM) // on error, the process is killed below
	}
	deadline := time.Now().Add(5 * time.Second)
	for _, p := range all {
		select {
		case <-p.ended:
		case <-time.After(time.Until(deadline)):
			p.kill()
		}
	}
}

// freeAddresses returns n unused loopback addresses. Their ports are below the ephemeral range, so that
// no outgoing connection takes the port of a node that is down.
func freeAddresses(n int) (addresses []string, _ error) {
	for range 1000 {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 12_000+rand.IntN(8000)))
		if err != nil {
			continue
		}
		defer l.Close() // until then, the port cannot be chosen twice
		addresses = append(addresses, l.Addr().String())
		if len(addresses) == n {
			return addresses, nil
		}
	}
	return nil, errors.New("cannot find free ports on 127.0.0.1")
}
