package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
)

// replicatedSettings make a commit wait until two of three servers have flushed it, as in kvd, and
// tune the servers for order entry.
var replicatedSettings = []string{
	"synchronous_standby_names=ANY 1 (*)", "shared_buffers=512MB", "max_wal_size=4GB",
	// The penalty for sequential scans would trigger compilation, and short rounds would spend much of
	// their time on the first five plans of each statement.
	"jit=off", "plan_cache_mode=force_generic_plan",
	// With the defaults, a transaction that reads a few dozen rows conflicts with their whole table.
	"max_pred_locks_per_transaction=2048", "max_pred_locks_per_page=64",
}

// startReplicatedPostgres starts a primary with two streaming standbys. The given settings override
// replicatedSettings.
func startReplicatedPostgres(ctx context.Context, g *network, binary, dir string, settings ...string) (*postgresSide, error) {
	settings = slices.Concat(replicatedSettings, settings)
	s, err := startPostgresAs(ctx, g, binary, dir, "primary", settings)
	if err != nil {
		return nil, err
	}
	if err := s.addStandbys(ctx, g, dir, settings); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *postgresSide) addStandbys(ctx context.Context, g *network, dir string, settings []string) error {
	addresses, err := g.addresses(nodes)
	if err != nil {
		return err
	}
	primary := s.cluster.processes[0]
	for i := 1; i < nodes; i++ {
		name := fmt.Sprint("standby", i)
		data := filepath.Join(dir, name)
		err := initPostgres(ctx, primary.path, data, primary.as, "pg_basebackup", "--dbname", s.url(),
			"--write-recovery-conf", "--create-slot", "--slot", name, "--checkpoint=fast")
		if err != nil {
			return err
		}
		p := postgresProcess(primary.path, data, addresses[i], settings)
		p.as, p.host = primary.as, g.host(i)
		if err := p.start(); err != nil {
			return err
		}
		s.cluster.processes = append(s.cluster.processes, p)
		if _, err := p.waitReady(ctx); err != nil {
			return err
		}
	}
	return retry(ctx, "waiting for the standbys", func(ctx context.Context) error {
		var n int
		err := s.pool.QueryRow(ctx, "select count(*) from pg_stat_replication where state = 'streaming' and sync_state = 'quorum'").Scan(&n)
		if err == nil && n != nodes-1 {
			err = fmt.Errorf("%d of %d are in the quorum", n, nodes-1)
		}
		return err
	})
}
