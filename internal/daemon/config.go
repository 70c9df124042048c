package daemon

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/localpath"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

const (
	envPrefix  = "KVD_"
	configFlag = "config"
)

// clientEnvVars lists the KVD_ variables that belong to clients, and that the server ignores.
// That includes KVD_CLUSTER_ID: a shell that exports it for kvcli must still be able to start new clusters.
var clientEnvVars = []string{
	"KVD_TARGET", "KVD_CLUSTER_ID", "KVD_KEYSPACE", "KVD_TIMEOUT", "KVD_USER", "KVD_TOKEN",
	"KVD_TOKEN_FILE", "KVD_LOCK_TOKEN", "KVD_RESUME",
}

// serviceLink matches the variables that Kubernetes creates for a Service, and Docker for a link,
// whose name starts with kvd. Examples are KVD_SERVICE_HOST=10.0.0.11 and
// KVD_PORT=tcp://10.0.0.11:7411. The value must match too, so that a mistaken setting such as
// KVD_PORT=7411 is still reported.
var serviceLink = regexp.MustCompile(`^KVD_(\w+_)?(` +
	`SERVICE_HOST=[0-9a-fA-F.:]+|SERVICE_PORT(_\w+)?=\d+|` +
	`PORT(_\d+_(TCP|UDP|SCTP))?=(tcp|udp|sctp)://.+|` +
	`PORT_\d+_(TCP|UDP|SCTP)_(PROTO=(tcp|udp|sctp)|PORT=\d+|ADDR=[0-9a-fA-F.:]+)|` +
	`NAME=/.+/.+|ENV_\w+=.*)$`)

// addSettings defines --config and a flag for every setting.
func addSettings(f *pflag.FlagSet) {
	f.Var(&flagValue{placeholder: "FILE"}, configFlag, "TOML file to read settings from; its keys are the flag names")
	for _, s := range settings {
		if s.isBool {
			f.Bool(s.key, s.def == "true", s.help)
			continue
		}
		f.Var(&flagValue{text: s.def, placeholder: s.example, repeatable: s.isList}, s.key, s.help)
	}
	f.Lookup("dev").Hidden = true // it has no effect, and is accepted only so that existing command lines work
}

// flagValue holds the unparsed value of a setting's flag.
type flagValue struct {
	text        string
	placeholder string
	repeatable  bool // values accumulate, separated by commas
}

func (v *flagValue) String() string { return v.text }

// Set implements pflag.Value.
func (v *flagValue) Set(text string) error {
	if isBlank(text) { // a repetition of the flag would hide it
		return errBlank
	}
	if v.repeatable && v.text != "" {
		text = v.text + "," + text
	}
	v.text = text
	return nil
}

// Type implements pflag.Value. The help prints it after the flag's name.
func (v *flagValue) Type() string { return v.placeholder }

// layers holds the settings merged from all sources. Later sources override earlier ones.
type layers struct {
	values map[string]string
	source map[string]string // the source of each key's value
}

// loadLayers merges the defaults, the configuration file, the environment and the flags, in
// increasing order of precedence. An unknown key or a blank value in any source is an error.
func loadLayers(flags *pflag.FlagSet, environ []string) (*layers, error) {
	l := &layers{values: map[string]string{}, source: map[string]string{}}
	defaults := map[string]string{}
	for _, s := range settings {
		defaults[s.key] = s.def
	}
	env, file, err := fromEnvironment(environ)
	if err != nil {
		return nil, err
	}
	if f := flags.Lookup(configFlag); f != nil && f.Changed {
		file = f.Value.String()
	}
	l.load(defaults, "default")
	if file != "" {
		values, err := fromFile(file)
		if err != nil {
			return nil, err
		}
		l.load(values, "file "+file)
	}
	// In a shell that also runs kvcli, KVD_CERTS names a client's directory. That must not override the
	// node's certificates in the file. If nothing else sets them, applyCerts refuses the directory.
	if l.source["certs"] != "default" && certs.IsClientFolder(env["certs"]) {
		delete(env, "certs")
	}
	l.load(env, "environment")
	given := map[string]string{}
	for _, s := range settings {
		if !flags.Changed(s.key) {
			continue
		}
		text := flags.Lookup(s.key).Value.String()
		if err := s.checkGiven(text); err != nil {
			return nil, kv.Errorf(kv.Invalid, "--%s %q: %v", s.key, text, err)
		}
		given[s.key] = text
	}
	l.load(given, "flag")
	l.deriveSizes()
	return l, nil
}

// load merges one source over the sources loaded before it.
func (l *layers) load(values map[string]string, source string) {
	for key, value := range values {
		l.values[key] = value
		l.source[key] = source
	}
}

func fromFile(path string) (map[string]string, error) {
	var entries map[string]any
	content, err := os.ReadFile(path)
	if err == nil {
		err = toml.Unmarshal(content, &entries)
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "the configuration file cannot be used: %s: %v", placeOfError(path, err), err)
	}
	values := map[string]string{}
	for key, v := range entries {
		if settingOf(key) == nil {
			return nil, unknown(key, "the configuration file "+placeOfKey(path, key))
		}
		text, err := asText(v)
		if err == nil {
			err = settingOf(key).checkGiven(text)
		}
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, "%s in the configuration file %s: %v", key, placeOfKey(path, key), err)
		}
		values[key] = text
	}
	return values, nil
}

// asText converts a TOML value to the string that the corresponding flag would hold.
func asText(v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case bool, int64:
		return fmt.Sprint(v), nil
	case []any:
		var parts []string
		for _, x := range v {
			s, ok := x.(string)
			if !ok {
				return "", fmt.Errorf("the list holds %v, which is not a string", x)
			}
			parts = append(parts, s)
		}
		return strings.Join(parts, ","), nil
	}
	return "", fmt.Errorf("%v is not a string, whole number, bool or list", v)
}

// fromEnvironment returns the settings in the KVD_* variables, and the path in KVD_CONFIG.
func fromEnvironment(environ []string) (values map[string]string, file string, err error) {
	values = map[string]string{}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		rest, ok := strings.CutPrefix(name, envPrefix)
		if !ok || slices.Contains(clientEnvVars, name) {
			continue
		}
		key := strings.ReplaceAll(strings.ToLower(rest), "_", "-")
		switch {
		case key == configFlag:
			file = value
			if isBlank(value) {
				err = errBlank
			}
		case settingOf(key) != nil:
			values[key] = value
			err = settingOf(key).checkGiven(value)
		case !serviceLink.MatchString(e):
			return nil, "", unknown(name, "the environment")
		}
		if err != nil {
			return nil, "", kv.Errorf(kv.Invalid, "%s in the environment: %v", name, err)
		}
	}
	return values, file, nil
}

func unknown(key, where string) error {
	return kv.Errorf(kv.Invalid, "there is no setting %s, found in %s: kvd config print lists all settings", key, where)
}

// build converts the merged settings into a validated config. The settings are applied in the order
// of their table, not in that of the sources, so one may rely on an earlier one.
func (l *layers) build() (*config, error) {
	c := &config{memorySource: l.source[memoryLimit]}
	for _, s := range settings {
		if err := s.apply(c, l.values[s.key]); err != nil {
			e := kv.AsError(err)
			return nil, kv.Errorf(e.Kind, "%s (from %s)", e.Message, l.placeOf(s.key))
		}
	}
	if l.source["partition-size"] == "default" {
		c.host.Timing.Core.PartitionBytes = 0 // only the default may be exceeded in a small cluster
	}
	l.allowGrowth(c)
	if c.host.Network.AdminListen == "none" {
		c.host.Network.AdminListen = ""
	}
	if _, err := localpath.Check(c.host.Data); err != nil {
		return nil, kv.Errorf(kv.Invalid, "data: %s (from %s)", errorMessage(err), l.placeOf("data"))
	}
	if err := checkLog(c); err != nil {
		return nil, err
	}
	if err := c.host.Validate(); err != nil {
		return nil, err
	}
	for _, x := range c.listeners {
		if err := x.check(c); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func newConfig() *cobra.Command {
	c := &cobra.Command{
		Use: "config", Example: "  kvd config print --data /var/lib/kvd",
		Short: "Show or check the settings that kvd start would use",
	}
	c.AddCommand(newConfigPrint(), newConfigCheck())
	return c
}

func newConfigPrint() *cobra.Command {
	var format string
	c := &cobra.Command{
		Use:     "print",
		Example: "  kvd config print --config kvd.toml",
		Short:   "Print every setting with its value and source",
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadLayers(c.Flags(), os.Environ())
			if err != nil {
				return err
			}
			return l.print(c, format)
		},
	}
	addSettings(c.Flags())
	c.SetUsageFunc(printGroupedUsage)
	c.Flags().StringVarP(&format, "output", "o", "table", "output `format`: table or json")
	return c
}

func (l *layers) print(c *cobra.Command, format string) error {
	switch format {
	case "json":
		type row struct {
			Key    string `json:"key"`
			Value  string `json:"value"`
			Source string `json:"source"`
		}
		enc := json.NewEncoder(c.OutOrStdout())
		for _, s := range settings {
			if err := enc.Encode(row{s.key, l.values[s.key], l.source[s.key]}); err != nil {
				return err
			}
		}
		return nil
	case "table":
		w := tabwriter.NewWriter(c.OutOrStdout(), 0, 8, 2, ' ', 0)
		fmt.Fprintln(w, "SETTING\tVALUE\tFROM")
		for _, s := range settings {
			fmt.Fprintf(w, "%s\t%s\t%s\n", s.key, l.values[s.key], l.source[s.key])
		}
		return w.Flush()
	}
	return unknownFormat(format)
}

func newConfigCheck() *cobra.Command {
	c := &cobra.Command{
		Use:     "check",
		Example: "  kvd config check --config kvd.toml",
		Short:   "Check whether kvd start would accept the settings",
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadLayers(c.Flags(), os.Environ())
			if err != nil {
				return err
			}
			if _, err := l.build(); err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), "ok")
			return err
		},
	}
	addSettings(c.Flags())
	c.SetUsageFunc(printGroupedUsage)
	return c
}
