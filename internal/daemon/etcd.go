package daemon

import (
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/etcd/port"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/kv"
)

// Only the files named etcd*.go in this package refer to etcd. They register their own settings and
// commands, so that kvd builds without them, internal/etcd/port and internal/etcd/api.
func init() {
	// etcd-listen comes first, because the other settings change the listeners that it adds.
	settings = append(settings,
		list("etcd-listen", "HOST:PORT[=KEYSPACE]", "address on which to serve etcd's API, and the revisioned keyspace to serve there (\"etcd\" if omitted), which is created if it does not exist; may be repeated", addEtcdPort),
		list("etcd-anonymous", "KEYSPACE", "admit etcd clients without a certificate to this keyspace, and apply etcd's users instead of kvd's: everybody has full access until etcdctl auth enable; may be repeated", admitAnonymous),
		setting{key: "etcd-root-password-file", example: "FILE", help: "if etcd's authentication is disabled in the keyspace of an etcd port, give the user root the password in this file and enable it, before the port serves", apply: setEtcdRootPassword},
		duration("etcd-progress-interval", "10m", "interval between progress notifications to idle etcd watchers that request them", setEtcdProgress),
		list("etcd-allow-origin", "ORIGIN", "web origin, such as https://example.com, whose pages may call etcd's JSON gateway, or * for all; may be repeated", addEtcdOrigin))
	flagGroups = append(flagGroups, flagGroup{
		"etcd API",
		[]string{
			"etcd-listen", "etcd-anonymous", "etcd-root-password-file", "etcd-progress-interval", "etcd-allow-origin",
		},
	})
}

// etcdKeyspaceDefault is served if --etcd-listen names no keyspace.
const etcdKeyspaceDefault = flags.Keyspace

// etcdListener adapts an port.Port to the listener interface.
type etcdListener struct {
	options    port.Options
	*port.Port // nil until listen has succeeded
}

// addEtcdPort applies one value of --etcd-listen. All addresses of a keyspace share one listener.
func addEtcdPort(c *config, v string) error {
	address, keyspace, named := strings.Cut(v, "=")
	if !named {
		keyspace = etcdKeyspaceDefault
	}
	c.host.Limits.Ports++
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok && l.options.Keyspace == keyspace {
			l.options.Addresses = append(l.options.Addresses, address)
			return nil
		}
	}
	c.listeners = append(c.listeners,
		&etcdListener{options: port.Options{Keyspace: keyspace, Addresses: []string{address}}})
	return nil
}

func admitAnonymous(c *config, keyspace string) error {
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok && l.options.Keyspace == keyspace {
			l.options.Anonymous = true
			return nil
		}
	}
	return kv.Errorf(kv.Invalid, "no --etcd-listen serves the keyspace %q: name the keyspace of an etcd port, which is %q by default", keyspace, etcdKeyspaceDefault)
}

func setEtcdRootPassword(c *config, path string) error {
	if path == "" {
		return nil
	}
	password, err := port.ReadRootPassword(path)
	if err != nil {
		return err
	}
	c.rootPassword = string(password)
	// kvd etcd adds its ports later, and they would be open although a password was given.
	err = kv.Errorf(kv.Invalid, "the password protects only the ports of kvd start --etcd-listen, and there is none: add one, or remove the setting and run etcdctl auth enable")
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok {
			l.options.RootPassword = password
			err = nil
		}
	}
	return err
}

func setEtcdProgress(c *config, every time.Duration) {
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok {
			l.options.ProgressInterval = every
		}
	}
}

func addEtcdOrigin(c *config, v string) error {
	if err := origin.Validate(v); err != nil {
		return err
	}
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok {
			l.options.Origins = append(l.options.Origins, v)
		}
	}
	return nil
}

func (l *etcdListener) check(c *config) error {
	o := &l.options
	o.ScratchDir = c.host.Data
	for _, a := range o.Addresses {
		if err := c.host.Network.CheckListen("etcd-listen", a); err != nil {
			return err
		}
	}
	if o.Keyspace == "" || len(o.Keyspace) > kv.KeyspaceNameBytesMax {
		return kv.Errorf(kv.Invalid, "--etcd-listen %s=%s: a keyspace name must be 1 to %d bytes long", o.Addresses[0], o.Keyspace, kv.KeyspaceNameBytesMax)
	}
	return nil
}

func (l *etcdListener) listen() (err error) {
	l.Port, err = port.Listen(l.options)
	return err
}

func (l *etcdListener) open(n listenerNode) {
	l.Open(port.Node{Host: n.host, Clients: n.clients, Log: n.log})
}

// ready lists the bound addresses in the syntax of --etcd-listen.
func (l *etcdListener) ready() (s string) {
	for _, a := range l.Addresses() {
		s += " etcd=" + a
		if l.options.Keyspace != etcdKeyspaceDefault {
			s += "=" + l.options.Keyspace
		}
	}
	return s
}
