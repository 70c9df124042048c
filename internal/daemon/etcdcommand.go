package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/etcd/takeover"
	"github.com/kvd-db/kvd/internal/host"
)

func init() { programs["etcd"] = newEtcd }

const etcdLong = `Run one node in place of an etcd member. The same happens if this program is named etcd.

It takes the flags of etcd 3.4 to 3.7, their ETCD_* variables, and etcd's YAML file. A flag that has
no effect in kvd is logged once. A flag without which kvd would be less safe is refused. KVD_*
variables set kvd's own settings, such as KVD_MEMORY_LIMIT, or KVD_COMPARE_INTERVAL for the
background consistency check; see kvd start --help.

With --dry-run, it only reports the obstacles to taking over the member's data, the disk space
needed and the expected pause. This changes nothing, and works while etcd is running.`

func newEtcd() *cobra.Command {
	c := &cobra.Command{
		Use:                "etcd",
		Example:            "  kvd etcd --data-dir /var/lib/etcd\n  kvd etcd --config-file /etc/etcd/etcd.yaml",
		Short:              "Run one node with etcd's command line",
		Long:               etcdLong,
		DisableFlagParsing: true, // etcd also takes long flags with one dash
		RunE: func(c *cobra.Command, args []string) error {
			e, err := flags.Parse(args, os.Environ())
			switch {
			case errors.Is(err, flags.ErrHelp):
				return c.Help()
			case errors.Is(err, flags.ErrVersion):
				return printEtcdVersion(c.OutOrStdout())
			case err != nil:
				return err
			case e.DryRun:
				return dryRunEtcd(c.Context(), e, c.OutOrStdout())
			}
			return startEtcd(e)
		},
	}
	c.SetUsageFunc(func(c *cobra.Command) error {
		fmt.Fprintf(c.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\nFlags that have an effect:\n", c.UseLine(), c.Example)
		flags.PrintHelp(c.OutOrStderr())
		return nil
	})
	return c
}

// printEtcdVersion prints the four lines of etcd, which scripts parse, and then kvd's own version.
func printEtcdVersion(w io.Writer) error {
	v := currentVersion()
	_, err := fmt.Fprintf(w, "etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s\nkvd Version: %s\n", api.Version, v.Commit, v.Go, v.Platform, v.Version)
	return err
}

// startEtcd runs the node that takes the place of an etcd member. Each step overrides the addresses
// of the one before: etcd's stored members replace the flags' initial cluster before the config is
// built, and kvd's own member list then corrects the config.
func startEtcd(e *flags.Config) error {
	flagged := flags.Texts(e.Cluster.Advertise) // openMove may replace them
	move, err := openMove(e)
	if err != nil {
		return err
	}
	cfg, err := etcdConfig(e, os.Environ())
	if err != nil {
		return err
	}
	cfg.asEtcd = true
	if move != nil {
		cfg.host.Founding = move
	}
	files := &etcdFiles{options: moveOptions(e), move: move}
	if err := files.guard(); err != nil { // the node may wait long for its cluster
		e.Warnings = append(e.Warnings, errorMessage(err))
	}
	defer files.close()
	cfg.prepare = files.prepare
	if err := resumeMember(cfg, e, flagged, move); err != nil {
		return err
	}
	logs, err := openEtcdLog(e.Log)
	if err != nil {
		return err
	}
	addEtcdEvents(cfg, e)
	return startAndReport(cfg, logs)
}

func moveOptions(e *flags.Config) takeover.Options {
	return takeover.Options{
		DataDir: e.DataDir, WALDir: e.WALDir, StoreDir: filepath.Join(e.DataDir, etcdStoreDir),
		Keyspace: flags.Keyspace, ServedV2: e.ServedV2,
	}
}

// openMove inspects the data that etcd has left in the data directory, and takes the initial cluster
// from it. It returns nil if there is none.
func openMove(e *flags.Config) (*takeover.Move, error) {
	o := moveOptions(e)
	move, err := takeover.Open(context.Background(), o, host.InCluster(o.StoreDir))
	// Discovery is refused only at a first start, because etcd ignores it afterwards too.
	if move == nil && err == nil && !host.InCluster(o.StoreDir) {
		return nil, e.Discovery
	}
	if move == nil {
		return nil, err
	}
	if e.Cluster.ForceNew && !host.InCluster(o.StoreDir) {
		if err := move.DropOthers(); err != nil {
			return nil, err
		}
	}
	if own, others := move.PeerURLs(); own != nil {
		err = e.Adopt(own, others)
	}
	return move, err
}
