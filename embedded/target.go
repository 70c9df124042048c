package embedded

import (
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/internal/router/target"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

const (
	// memoryDefault leaves the least budget of kvd start without a limit.
	memoryDefault = 1 << 30
	// memoryMin leaves a budget that admits the largest value.
	memoryMin = 128 << 20
	// segmentBytes determines the size of an empty store, which has two log segments and a reserve.
	segmentBytes = 4 << 20
)

// config is a parsed target that names a directory.
type config struct {
	host     host.Options
	keyspace string
	certs    string
}

// A mistyped target must be an error, and not a new, empty store.
var (
	explicitPath = regexp.MustCompile(`^(/|\.\.?(/|$))`)
	// partOfURL matches what remains of a URL without its scheme, or after a path was put before it.
	partOfURL = regexp.MustCompile(`^//[^/]*:|kvd:/`)
	// doubtfulPath matches a port, options without their question mark, and trailing white space.
	doubtfulPath = regexp.MustCompile(`:\d+$|(keyspace|memory|listen|join|advertise|certs|insecure|locality|prefer_leaders|cluster_version_max)=|\s$`)
	// These match what an unset variable leaves in a list of addresses. Only a listener may omit its host.
	blankPort = regexp.MustCompile(`:\s*(,|$)`)
	blankHost = regexp.MustCompile(`(^|,)\s*:`)
)

func isRemote(s string) bool {
	return strings.Contains(s, ":") && s[0] != '/' && s[0] != '.'
}

// parseTarget parses "DIRECTORY?OPTIONS". Its errors repeat no part of the target, which may hold a
// secret by mistake.
func parseTarget(s string) (*config, error) {
	dir, query, _ := strings.Cut(s, "?")
	if !explicitPath.MatchString(dir) || partOfURL.MatchString(dir) {
		return nil, kv.Errorf(kv.Invalid, "target: a directory must start with / or ./, and an address must have the form HOST:PORT")
	}
	if doubtfulPath.MatchString(dir) {
		return nil, kv.Errorf(kv.Invalid, "target: the directory contains an option, or ends with a port or white space; put options after a question mark, and add a slash if the ending is intended")
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "target: the options must have the form NAME=VALUE&NAME=VALUE, with the escapes of a URL")
	}
	c := &config{keyspace: client.KeyspaceDefault}
	o := &c.host
	if o.Data, err = absolute(dir); err != nil { // the program may change its working directory
		return nil, kv.Errorf(kv.Invalid, "target: cannot find the working directory: %v; use an absolute path", err)
	}
	join, insecure, memory, versionMax := "", "false", strconv.Itoa(memoryDefault), "0"
	options := map[string]*string{
		"keyspace": &c.keyspace, "memory": &memory, "listen": &o.Listen,
		"join": &join, "advertise": &o.Network.Advertise,
		"certs": &c.certs, "insecure": &insecure, "locality": &o.Locality, "admin_listen": &o.Network.AdminListen,
		"prefer_leaders": &o.Timing.Core.PreferLeaders, "cluster_version_max": &versionMax,
	}
	for name, given := range values {
		if options[name] == nil {
			return nil, kv.Errorf(kv.Invalid, "target: unknown option; the options of a directory are keyspace, memory, listen, join, advertise, certs, insecure, locality, prefer_leaders, admin_listen and cluster_version_max")
		}
		if len(given) != 1 || strings.TrimSpace(given[0]) == "" { // an empty join would found a separate cluster
			return nil, kv.Errorf(kv.Invalid, "target: the option %s needs exactly one value", name)
		}
		*options[name] = given[0]
	}
	// The errors of the host quote addresses and paths.
	addresses := strings.Join([]string{o.Listen, join, o.Network.Advertise, o.Network.AdminListen}, ",")
	if strings.Contains(addresses, "@") || target.HasToken(addresses) || target.HasToken(c.certs) {
		return nil, kv.Errorf(kv.Invalid, "target: it must not contain a user, password or token; nodes authenticate with certs=DIR")
	}
	if blankPort.MatchString(addresses) || blankHost.MatchString(join+","+o.Network.Advertise) {
		return nil, kv.Errorf(kv.Invalid, "target: an address has an empty host or port; write HOST:PORT")
	}
	if o.Listen == "" && join+o.Network.Advertise+c.certs != "" {
		return nil, kv.Errorf(kv.Invalid, "target: the options join, advertise and certs need a port; add listen=HOST:PORT")
	}
	if join != "" {
		for address := range strings.SplitSeq(join, ",") {
			if strings.TrimSpace(address) == "" {
				return nil, kv.Errorf(kv.Invalid, "target: the option join has an empty address; list HOST:PORT,HOST:PORT")
			}
			o.Join = append(o.Join, address)
		}
	}
	if o.Network.Insecure, err = strconv.ParseBool(insecure); err != nil {
		return nil, kv.Errorf(kv.Invalid, "target: the option insecure must be true or false")
	}
	version, err := strconv.ParseUint(versionMax, 10, 32)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "target: the option cluster_version_max must be a cluster version, or 0")
	}
	o.ClusterVersionMax = kv.Version(version)
	bytes, err := units.ParseBytes(memory)
	if err != nil || bytes < memoryMin {
		return nil, kv.Errorf(kv.Invalid, "target: the option memory must be a size of at least %s",
			kv.FormatBytes(memoryMin))
	}
	divideMemory(o, bytes)
	return c, nil
}

// absolute is like filepath.Abs, but ignores $PWD. That may be a symbolic link, and "../data" would
// then name one store under a shell and another under a service manager.
func absolute(dir string) (string, error) {
	if filepath.IsAbs(dir) {
		return filepath.Clean(dir), nil
	}
	wd, err := syscall.Getwd()
	return filepath.Join(wd, dir), err
}

// divideMemory gives half of the memory to requests, and less than a quarter to the caches and the
// memtables. The rest is for garbage.
func divideMemory(o *host.Options, bytes int64) {
	c := sizing.Embedded(bytes)
	o.Limits.MemoryBytes = bytes / 2
	o.Storage = host.Storage{
		CacheBytes: c.Engine, MemTableBytes: c.MemTable, EntryCacheBytes: c.Entries,
		LogKeepBytes: 4 * c.MemTable, LogSegmentBytes: segmentBytes, ReserveBytes: segmentBytes,
		GrowMemTables: true, GrowBlockCache: true,
	}
}
