package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/host"
	"github.com/kvd-db/kvd/kv"
)

// version is set at build time with -ldflags "-X main.version=v1.2.3". If it is empty, as after go
// install MODULE@VERSION, the module's version is used.
var version string

// commit is set by builds that omit Go's VCS stamp. It is the commit hash, followed by "+changes"
// if the working tree was modified.
var commit string

// versionUnknown is reported by a build that has no version.
const versionUnknown = "devel"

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
	v := versionInfo{
		Commit: cmp.Or(commit, "unknown"), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		StorageFormat: host.StoreFormat, Protocol: host.PeerProtocol, Oldest: kv.VersionOldest,
	}
	info, ok := debug.ReadBuildInfo()
	v.Version = versionOf(version, info)
	if ok {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				v.Commit = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				v.Commit += "+changes"
			}
		}
	}
	return v
}

// buildInfo returns the kvd_build_info metric.
func buildInfo() prometheus.Collector {
	v := currentVersion()
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kvd_build_info", Help: "Always 1. The labels identify the running build.",
		ConstLabels: prometheus.Labels{"version": v.Version, "commit": v.Commit, "go": v.Go, "protocol": strconv.Itoa(v.Protocol)},
	}, func() float64 { return 1 })
}

// versionOf returns the version set at build time, or else the module's version. info may be nil.
func versionOf(given string, info *debug.BuildInfo) string {
	if given == "" && info != nil && info.Main.Version != "(devel)" {
		given = info.Main.Version
	}
	return cmp.Or(given, versionUnknown)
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
