package client

import (
	"cmp"
	"crypto/tls"

	"github.com/kvd-db/kvd/internal/router/target"
	"github.com/kvd-db/kvd/kv"
)

// KeyspaceDefault is the keyspace that every cluster has from the start.
const KeyspaceDefault = "default"

// parsedTarget is a connection string, with the settings to which the options of Open are applied.
type parsedTarget struct {
	seeds    []string
	keyspace string
	settings
}

func parseTarget(s string) (parsedTarget, *kv.Error) {
	t, err := target.Parse(s)
	if err != nil {
		return parsedTarget{}, err
	}
	p := parsedTarget{seeds: t.Addresses, keyspace: cmp.Or(t.Keyspace, KeyspaceDefault)}
	if t.SystemTLS {
		p.tls = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	if t.Certs != "" {
		p.certs = &t.Certs
	}
	if t.TokenFile != "" {
		p.token = &userToken{file: &t.TokenFile}
	}
	if t.Cluster != 0 {
		p.cluster = &t.Cluster
	}
	return p, nil
}
