package flags

import (
	"errors"
	"flag"
	"io"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// ErrHelp and ErrVersion are returned by Parse if the command line asks for the help or the
// version.
var (
	ErrHelp    = flag.ErrHelp
	ErrVersion = errors.New("the version was requested")
)

// load reads the settings. As in etcd, a configuration file replaces the flags and the environment.
func load(args, environ []string) (*values, error) {
	v := &values{given: map[string]string{}}
	v.fromEnvironment(environ)
	if err := v.fromArguments(args); err != nil {
		return nil, err
	}
	path := v.text("config-file")
	if path == "" {
		return v, nil
	}
	file := &values{given: map[string]string{}, dryRun: v.dryRun}
	delete(v.given, "config-file")
	if len(v.given) > 0 {
		file.warn("flags and ETCD_* variables are ignored because there is a configuration file: %s", strings.Join(v.names(), ", "))
	}
	return file, file.fromFile(path)
}

// fromArguments uses the standard flag package, as etcd does, so a flag may have one dash or two.
func (v *values) fromArguments(args []string) error {
	set := flag.NewFlagSet("etcd", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.BoolVar(&v.dryRun, "dry-run", false, "") // has no variable or key, which could keep a service from starting
	for name, d := range definitions {
		define := set.Func
		if d.isBool {
			define = set.BoolFunc
		}
		store := func(text string) error {
			v.given[name] = text
			return nil
		}
		define(name, "", store)
		define(experimental+name, "", store)
	}
	switch err := set.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return ErrHelp
	case err != nil:
		return kv.Errorf(kv.Invalid, "%v: kvd takes the flags of etcd 3.4 to 3.7; see --help", err)
	case set.Arg(0) == "gateway" || set.Arg(0) == "grpc-proxy":
		return kv.Errorf(kv.Invalid, "kvd has no command %s: run that of etcd, with kvd as its endpoint", set.Arg(0))
	case set.NArg() > 0:
		return kv.Errorf(kv.Invalid, "%q is not a valid flag: give a boolean flag its value after \"=\"; see --help", set.Arg(0))
	case v.boolean("version"):
		return ErrVersion
	}
	return nil
}

// fromEnvironment reads the ETCD_* variables. Images and charts set many that are not for etcd
// itself, some with passwords, so an unknown one is reported by its name only.
func (v *values) fromEnvironment(environ []string) {
	var unknown []string
	for _, e := range environ {
		variable, text, _ := strings.Cut(e, "=")
		rest, ok := strings.CutPrefix(variable, "ETCD_")
		if !ok || text == "" {
			continue
		}
		if d, ok := lookUp(strings.ReplaceAll(strings.ToLower(rest), "_", "-")); ok && d.name != "version" {
			v.given[d.name] = text
		} else {
			unknown = append(unknown, variable)
		}
	}
	if unknown != nil {
		v.warn("ignoring variables that are not settings of etcd: %s", strings.Join(unknown, ", "))
	}
}
