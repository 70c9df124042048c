package daemon

import (
	"cmp"
	"encoding/json"
	"fmt"
	"runtime"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/release"
	"github.com/kvd-db/kvd/kv"
)

// versionInfo is the output of kvd version.
type versionInfo struct {
	Version       string `json:"version"`
	Commit        string `json:"commit"`
	Go            string `json:"go"`
	Platform      string `json:"platform"`
	StorageFormat int    `json:"storage_format"`
	Protocol      int    `json:"protocol"`        // the newest supported peer protocol
	Oldest        int    `json:"protocol_oldest"` // the oldest supported peer protocol
}

func currentVersion() versionInfo {
	b := release.Current()
	if b.Modified {
		b.Commit += release.ModifiedSuffix
	}
	return versionInfo{
		Version: b.Version, Commit: cmp.Or(b.Commit, "unknown"), Go: runtime.Version(),
		Platform:      runtime.GOOS + "/" + runtime.GOARCH,
		StorageFormat: datadir.StoreFormat, Protocol: kv.VersionNewest, Oldest: kv.VersionFloor,
	}
}

// buildInfo returns the kvd_build_info metric.
func buildInfo() prometheus.Collector {
	v := currentVersion()
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kvd_build_info", Help: "Always 1. The labels identify the running build.",
		ConstLabels: prometheus.Labels{
			"version": v.Version, "commit": v.Commit, "go": v.Go, "protocol": strconv.Itoa(v.Protocol),
		},
	}, func() float64 { return 1 })
}

func newVersion() *cobra.Command {
	var format string
	c := &cobra.Command{
		Use:     "version",
		Example: "  kvd version -o json",
		Short:   "Print the versions of the program, its storage format and its protocol",
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			v := currentVersion()
			switch format {
			case "json":
				return json.NewEncoder(c.OutOrStdout()).Encode(v)
			case "table":
				_, err := fmt.Fprintf(c.OutOrStdout(), "kvd %s (commit %s, %s, %s)\nstorage format %d, protocol %d\nspeaks with nodes of protocols %d to %d\n",
					v.Version, v.Commit, v.Go, v.Platform, v.StorageFormat, v.Protocol, v.Oldest, v.Protocol)
				return err
			}
			return unknownFormat(format)
		},
	}
	c.Flags().StringVarP(&format, "output", "o", "table", "output `format`: table or json")
	return c
}

func unknownFormat(format string) error {
	return kv.Errorf(kv.Invalid, "output format %q: must be table or json", format)
}
