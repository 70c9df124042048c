package backup

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestUnusableKeysAreExplained(t *testing.T) {
	const data = "qqsecretqq"
	check := func(recipients, identities []string, want string) {
		_, err := parseKeys(recipients, identities)
		if kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), data) {
			t.Errorf("%v%v: got %v, want %q without the key", recipients, identities, err, want)
		}
	}
	for start, want := range map[string]string{
		"age1tag1": "hardware", "age1tagpq1": "hardware", "age1yubikey1": "hardware", "ssh-ed25519 ": "SSH",
		"age1": "mistyped", "age1pq1": "mistyped", "AGE-SECRET-KEY-1": "begins with age1",
	} {
		check([]string{start + data}, nil, want)
	}
	for start, want := range map[string]string{
		"# slot 1\nAGE-PLUGIN-YUBIKEY-1": "hardware", "-----BEGIN OPENSSH PRIVATE KEY-----\n": "SSH",
		"age-encryption.org/v1\n": "decrypt it", "AGE-SECRET-KEY-1": "mistyped", "age1": "begins with AGE-SECRET-KEY-",
	} {
		check(nil, []string{start + data}, want)
	}
}
