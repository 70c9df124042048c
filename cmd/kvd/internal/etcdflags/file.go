package etcdflags

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kvd-db/kvd/kv"
)

// sections maps the keys in the nested sections of a configuration file to their flags. The name
// "" stands for a key without effect.
var sections = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"allowed-cn": "client-cert-allowed-cn", "allowed-hostname": "client-cert-allowed-hostname", "skip-client-san-verification": "",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname", "skip-client-san-verification": "peer-skip-client-san-verification",
		"peer-client-cert-auth": "peer-client-cert-auth", // the spelling in the sample file of older releases
	},
}

func (v *values) fromFile(path string) error {
	text, err := os.ReadFile(path)
	if err == nil {
		err = v.fromYAML(text)
	}
	if err != nil {
		return kv.Errorf(kv.Invalid, "the configuration file %s cannot be used: %v", path, err)
	}
	return nil
}

func (v *values) fromYAML(text []byte) error {
	var file map[string]any
	if err := yaml.Unmarshal(text, &file); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(file)) {
		d, known := lookUp(key)
		var err error
		switch value := file[key]; {
		case value == nil:
		case known:
			err = v.setFromYAML(d.name, value)
		case sections[key] != nil:
			err = v.fromSection(sections[key], value)
		case key == "discovery-config":
			if section, _ := value.(map[string]any); section["token"] != nil {
				err = v.setFromYAML("discovery-token", section["token"])
			}
		default:
			v.warn("ignoring the key %s in the configuration file", key)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// fromSection refuses an unknown key, which may be a misspelled restriction.
func (v *values) fromSection(flags map[string]string, value any) error {
	section, ok := value.(map[string]any)
	if !ok {
		return fmt.Errorf("%v is not a section", value)
	}
	for _, key := range slices.Sorted(maps.Keys(section)) {
		name, known := flags[key]
		if !known {
			return fmt.Errorf("there is no key %s, and kvd does not ignore security settings; correct or remove it", key)
		}
		if name != "" {
			if err := v.setFromYAML(name, section[key]); err != nil {
				return err
			}
		}
	}
	return nil
}

// setFromYAML stores a value as the text that its flag would hold.
func (v *values) setFromYAML(name string, value any) error {
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	var parts []string
	for _, x := range list {
		switch x := x.(type) {
		case nil:
		case string, bool, int, int64, uint64:
			parts = append(parts, fmt.Sprint(x))
		case float64:
			parts = append(parts, strconv.FormatFloat(x, 'f', -1, 64))
		default:
			return fmt.Errorf("%v is not a string, number, bool or list", x)
		}
	}
	text := strings.Join(parts, ",")
	if definitions[name].isBool { // etcd reads YAML 1.1, which has more words for true and false
		switch strings.ToLower(text) {
		case "y", "yes", "on":
			text = "true"
		case "n", "no", "off":
			text = "false"
		}
	}
	if text != "" {
		v.given[name] = text
	}
	return nil
}
