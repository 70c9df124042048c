package flags

import (
	"fmt"
	"maps"
	"os"
	"regexp"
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
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file",
		"client-key-file":  "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"allowed-cn": "client-cert-allowed-cn", "allowed-hostname": "client-cert-allowed-hostname",
		"skip-client-san-verification": "",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file",
		"client-key-file":  "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file",
		"auto-tls":   "peer-auto-tls",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname",
		"skip-client-san-verification": "peer-skip-client-san-verification",
		"peer-client-cert-auth":        "peer-client-cert-auth", // the spelling in the sample file of older releases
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
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return err
	}
	v.normalize(&root)
	var file map[string]any
	if err := root.Decode(&file); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(file)) {
		d, known := lookUp(key)
		var err error
		switch value := file[key]; {
		case value == nil, sections[key] != nil:
		case known && key != d.name && file[d.name] != nil:
			v.warn("ignoring the key %s in the configuration file, which also has %s", key, d.name)
		case known:
			err = v.setFromYAML(d.name, value)
		case key == "discovery-config":
			if section, _ := value.(map[string]any); section["token"] != nil {
				err = v.setFromYAML("discovery-token", section["token"])
			}
		default:
			v.warn("ignoring the key %q in the configuration file", key)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	// The sections come last, because etcd reads TLS settings only there.
	for _, key := range slices.Sorted(maps.Keys(sections)) {
		if err := v.fromSection(key, file[key]); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// normalize applies the rules of etcd's parser: keys are text in any case, the last of equal keys
// wins, and a date is text.
func (v *values) normalize(n *yaml.Node) {
	for _, child := range n.Content {
		v.normalize(child)
	}
	if n.Tag == "!!timestamp" {
		n.Tag = "!!str"
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	var kept []*yaml.Node
	valueAt := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		if key.Kind == yaml.ScalarNode && key.Tag != "!!merge" {
			key.Tag = "!!str"
			key.Value = strings.ToLower(key.Value)
		}
		if i, repeated := valueAt[key.Value]; repeated {
			v.warn("the configuration file repeats the key %q, and only its last value counts", key.Value)
			kept[i] = pair[1]
		} else {
			valueAt[key.Value] = len(kept) + 1
			kept = append(kept, pair...)
		}
	}
	n.Content = kept
}

// restriction matches the keys that may be misspelled or misplaced restrictions of access.
var restriction = regexp.MustCompile(`allow|auth|cert|cipher|crl|host|tls|trust|verif|(^|[-_])(ca|cn)`)

// fromSection reads the TLS settings of one side.
func (v *values) fromSection(title string, value any) error {
	section, ok := value.(map[string]any)
	if !ok && value != nil {
		return fmt.Errorf("%v is not a section", value)
	}
	has := func(key string) bool {
		return section[key] != nil && !slices.Contains([]string{"", "false", "[]"}, fmt.Sprint(section[key]))
	}
	for _, key := range slices.Sorted(maps.Keys(section)) {
		name, known := sections[title][key]
		// ca-file preceded trusted-ca-file, and restricts nothing without a certificate.
		superseded := key == "ca-file" && (has("trusted-ca-file") || !has("cert-file") && !has("auto-tls"))
		switch {
		case name != "":
			if err := v.setFromYAML(name, section[key]); err != nil {
				return err
			}
		case !known && has(key) && !superseded && restriction.MatchString(key):
			v.fail("the configuration file is refused: %s has no key %q, and kvd does not ignore security settings; correct or remove it", title, key)
		default:
			v.warn("ignoring the key %q in %s", key, title)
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
			if definitions[name].ignored == "" {
				return fmt.Errorf("%v is not a string, number, bool or list", x)
			}
			parts = append(parts, fmt.Sprint(x))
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
