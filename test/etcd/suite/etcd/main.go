// Command etcd stands in for the real etcd binary in etcd's own tests, which start a program of
// this name with etcd's flags. It translates the flags, starts a kvd node, and prints etcd's
// readiness message when the node is ready.
//
//	etcd's tests ─► etcd --name … --listen-client-urls … ─► kvd start --etcd-listen …
//
// The kvd binary must be in the same directory. Flags that have no equivalent in kvd are ignored.
package main

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/kvd-db/kvd/host/child"
)

func main() {
	flags := parse(os.Args[1:])
	if _, ok := flags["version"]; ok {
		fmt.Println("etcd Version:", version.Version)
		return
	}
	code, err := run(flags)
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcd:", err)
		code = 1
	}
	os.Exit(code)
}

// parse reads flags of the form --name=value and --name value.
func parse(args []string) map[string]string {
	flags := map[string]string{}
	for i := 0; i < len(args); i++ {
		name, value, given := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !given && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			i++
			value = args[i]
		}
		flags[name] = value
	}
	return flags
}

// host is HOST:PORT of the first of some URLs. Names are those of this machine, and the node listens on one address alone.
func host(urls string) (string, error) {
	first, _, _ := strings.Cut(urls, ",")
	u, err := url.Parse(first)
	if err != nil {
		return "", err
	}
	if u.Scheme != "http" {
		return "", fmt.Errorf("%s: this stand-in has no TLS", first)
	}
	return "127.0.0.1:" + u.Port(), nil
}

// arguments are those of `kvd start`.
func arguments(flags map[string]string) ([]string, error) {
	client, err := host(flags["listen-client-urls"])
	if err != nil {
		return nil, err
	}
	peer, err := host(flags["listen-peer-urls"])
	if err != nil {
		return nil, err
	}
	var join []string
	for member := range strings.SplitSeq(flags["initial-cluster"], ",") {
		_, at, _ := strings.Cut(member, "=")
		other, err := host(at)
		if err != nil {
			return nil, err
		}
		join = append(join, other)
	}
	return []string{
		"start", "--data", flags["data-dir"], "--listen", peer, "--admin-listen", "127.0.0.1:0", "--join", strings.Join(join, ","), "--etcd-listen", client,
	}, nil
}

// run runs the node until it ends or is told to.
func run(flags map[string]string) (code int, err error) {
	args, err := arguments(flags)
	if err != nil {
		return 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := exec.Command(filepath.Join(filepath.Dir(self), "kvd"), args...)
	said, write := io.Pipe()
	cmd.Stderr = write
	node, err := child.Start(cmd, child.Options{})
	if err != nil {
		return 0, err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		for s := range signals {
			_ = node.Signal(s.(syscall.Signal)) // it may be gone
		}
	}()
	go func() {
		<-node.Ended()
		_ = write.Close() // it never fails
	}()
	pass(said)
	return max(0, node.State().ExitCode()), nil
}

// pass passes on what the node says, and adds etcd's words when it is ready.
func pass(said io.Reader) {
	for lines := bufio.NewScanner(said); lines.Scan(); {
		fmt.Println(lines.Text())
		if strings.HasPrefix(lines.Text(), "ready ") {
			fmt.Println("ready to serve client requests")
		}
	}
}
