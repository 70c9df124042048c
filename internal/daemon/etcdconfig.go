package daemon

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/etcd/port"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/private"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// etcdStoreDir is the subdirectory of etcd's data directory that holds kvd's store.
const etcdStoreDir = "kvd"

// etcdReplicas lets a cluster of five or more members survive two failures, as etcd does.
const etcdReplicas = 5

// etcdDefaults holds the defaults that differ from those of kvd start. etcd opens no port that its
// settings do not name.
var etcdDefaults = map[string]string{"admin-listen": "none"}

// etcdConfig translates etcd's settings into those of a node. The KVD_* variables in environ supply
// the settings that etcd does not have.
func etcdConfig(e *flags.Config, environ []string) (*config, error) {
	own, err := etcdSettings(e)
	if err != nil {
		return nil, err
	}
	l, err := loadLayers(pflag.NewFlagSet("", pflag.ContinueOnError), environ)
	if err != nil {
		return nil, err
	}
	// etcd's settings replace these two, so the node would run without the protection that they ask for.
	switch {
	case l.source["certs"] != "default" && e.PeerTLS == nil:
		return nil, kv.Errorf(kv.Invalid, "kvd etcd cannot use certs (from %s), and would run without TLS: remove the setting, or set --peer-cert-file and https URLs", l.placeOf("certs"))
	case l.source["join"] != "default":
		return nil, kv.Errorf(kv.Invalid, "kvd etcd cannot use join (from %s): remove the setting, and list the members in --initial-cluster", l.placeOf("join"))
	}
	for key, value := range etcdDefaults {
		if l.source[key] == "default" {
			own[key] = value
		}
	}
	l.load(own, "etcd's settings")
	l.deriveSizes() // they depend on the listen address
	c, err := l.build()
	if err != nil {
		return nil, err
	}
	if err := durable.MkdirAll(e.DataDir, 0o700); err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot create the data directory %s: %v; choose another with --data-dir", e.DataDir, err)
	}
	private.Restrict(e.DataDir)
	c.host.Replicas = etcdReplicas
	c.host.EtcdMember = e.Name != ""
	n := &c.host.Network
	if n.Certs, err = openEtcdCerts(e, e.PeerTLS, slices.Concat(e.Cluster.Listen, e.Cluster.Advertise)); err != nil {
		return nil, err
	}
	n.Insecure = n.Certs == nil
	n.AssumeSelf = true
	for _, u := range e.Cluster.Listen[1:] {
		n.AlsoListen = append(n.AlsoListen, u.Address)
	}
	c.announce = func(log hclog.Logger) {
		for _, i := range e.Ignored {
			log.Warn("a setting of etcd has no effect", "flag", "--"+i.Flag, "reason", i.Reason)
		}
		for _, w := range e.Warnings {
			log.Warn(w)
		}
	}
	return c, addEtcdServices(c, e)
}

// etcdSettings returns the settings of kvd start that etcd's settings decide.
func etcdSettings(e *flags.Config) (map[string]string, error) {
	data, advertise := filepath.Join(e.DataDir, etcdStoreDir), ""
	if len(e.Cluster.Advertise) > 0 {
		advertise = e.Cluster.Advertise[0].Address
	}
	if _, unreadable := os.ReadDir(e.DataDir); unreadable == nil && host.InCluster(e.DataDir) {
		return nil, kv.Errorf(kv.Denied, "%s is itself a store of kvd, and this command would start an empty one inside it: run kvd start on it, or give the directory above a store named %s", e.DataDir, etcdStoreDir)
	}
	dial.Recall(data) // some listen URLs are resolved before the node opens
	join, err := e.Join()
	if err != nil && !host.InCluster(data) {
		return nil, err
	}
	// A node founds a cluster only if it is in its own list.
	if join != nil && !e.Cluster.Existing {
		join = append(join, advertise)
	}
	return map[string]string{
		"data": data, "listen": e.Cluster.Listen[0].Address, "advertise": advertise, "join": strings.Join(join, ","),
		"certs": "", "insecure": "true", // etcdConfig replaces both
		"etcd-listen": "", "log-level": e.Log.Level, "log-format": e.Log.Format,
		"slow-request": max(e.Log.SlowRequest, 1).String(),
	}, nil
}

// openEtcdCerts loads the certificates of one side, or returns nil if f is nil. A self-signed
// certificate is created for the hosts of the URLs if it does not exist.
func openEtcdCerts(e *flags.Config, f *certs.Files, urls []flags.URL) (*certs.Folder, error) {
	if f == nil {
		return nil, nil
	}
	if f.SelfSigned {
		var hosts []string
		for _, u := range urls {
			if host, _, err := net.SplitHostPort(u.Address); err == nil {
				hosts = append(hosts, host)
			}
		}
		if err := certs.MakeSelfSigned(*f, hosts, e.SelfSignedValidity); err != nil {
			return nil, err
		}
	}
	return certs.OpenFiles(*f)
}

// addEtcdServices adds a listener for each keyspace.
func addEtcdServices(c *config, e *flags.Config) error {
	if e.Auth.BcryptCost > api.PasswordCostMax {
		return kv.Errorf(kv.Invalid, "--bcrypt-cost %d is refused: kvd would hash passwords with a lower cost; choose at most %d", e.Auth.BcryptCost, api.PasswordCostMax)
	}
	var urls []flags.URL
	for _, s := range e.Services {
		urls = slices.Concat(urls, s.Listen, s.Advertise)
	}
	folder, err := openEtcdCerts(e, e.ClientTLS, urls)
	if err != nil {
		return err
	}
	for _, s := range e.Services {
		o := port.Options{
			Keyspace: s.Keyspace, Sockets: etcdSockets(s.Listen), Certs: folder, ScratchDir: c.host.Data,
			Anonymous: true, AuthToken: e.Auth.Token, TokenTTL: e.Auth.TokenTTL, PasswordCost: e.Auth.BcryptCost,
			Upkeep:  &port.Upkeep{QuotaBytes: e.QuotaBytes, Compaction: e.Compaction},
			Origins: e.HTTP.Origins, Hosts: e.HTTP.Hosts, NoGateway: !e.HTTP.Gateway,
			AlarmsFailHealth: true, DisarmAlarms: true,
			TxnOpsMax: e.Limits.TxnOpsMax, RequestBytesMax: e.Limits.RequestBytesMax,
			ProgressInterval:  e.Limits.ProgressInterval,
			KeepaliveInterval: e.Limits.KeepaliveInterval, KeepaliveTimeout: e.Limits.KeepaliveTimeout,
			KeepaliveMinTime: e.Limits.KeepaliveMinTime,
			Name:             e.Name, ClientURLs: flags.Texts(s.Advertise), PeerURLs: flags.Texts(e.Cluster.Advertise),
			StrictReconfig: e.Cluster.Strict, LearnersMax: e.Cluster.LearnersMax,
		}
		// Each keyspace has its own root, so only that of the first may manage the members.
		if s.Keyspace == flags.Keyspace {
			o.RootManages = true
			o.Monitoring = etcdSockets(e.MetricsURLs)
		}
		c.host.Limits.Ports += len(o.Sockets) + len(o.Monitoring)
		c.listeners = append(c.listeners, &etcdListener{options: o})
	}
	return nil
}

// etcdSockets returns one socket for each address. An address may have a URL with TLS and one
// without.
func etcdSockets(urls []flags.URL) (all []port.Socket) {
	for _, u := range urls {
		i := slices.IndexFunc(all, func(s port.Socket) bool { return s.Network == u.Network && s.Address == u.Address })
		if i < 0 || u.Network == "tcp" && strings.HasSuffix(u.Address, ":0") { // each port 0 is another port
			i, all = len(all), append(all, port.Socket{Network: u.Network, Address: u.Address})
		}
		all[i].TLS = all[i].TLS || u.TLS
		all[i].Plain = all[i].Plain || !u.TLS
	}
	return all
}
