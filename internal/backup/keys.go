package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/kvd-db/kvd/kv"
)

// keyring holds the age keys of a run. The zero value neither encrypts nor decrypts.
type keyring struct {
	recipients []age.Recipient
	identities []age.Identity
	// fingerprint identifies the set of recipients. Backups do not store the public keys, because
	// anybody who knows one can write files that decrypt.
	fingerprint string
}

// NewKey returns a new age private key, as the contents of an identity file, and its public key.
func NewKey() (identity, public string, err error) {
	//lint:ignore SA1019 age refuses to combine its successor, the post-quantum key, with the keys that users have.
	k, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", err
	}
	return fmt.Sprintf("# public key: %s\n%s\n", k.Recipient(), k), k.Recipient().String(), nil
}

// parseKeys never quotes its input in an error, because a user may confuse the two kinds of key.
func parseKeys(recipients, identities []string) (k keyring, _ error) {
	var names []string
	for _, text := range recipients {
		//lint:ignore SA1019 It accepts post-quantum keys too, whereas its successor refuses those of NewKey.
		parsed, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return k, kv.Errorf(kv.Invalid, "--encrypt-to needs an age public key, %s: create one with kvcli backup keygen FILE", recipientProblem(text))
		}
		for _, r := range parsed {
			k.recipients = append(k.recipients, r)
			names = append(names, fmt.Sprint(r))
		}
	}
	for _, text := range identities {
		parsed, err := age.ParseIdentities(strings.NewReader(text))
		if err != nil {
			return k, kv.Errorf(kv.Invalid, "--identity needs a file with an age private key, which begins with AGE-SECRET-KEY-%s", identityProblem(text))
		}
		k.identities = append(k.identities, parsed...)
	}
	if len(names) == 0 {
		return k, nil
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(names), " ")))
	k.fingerprint = hex.EncodeToString(sum[:8])
	if _, err := k.encrypt(nil); err != nil {
		return k, kv.Errorf(kv.Invalid, "the keys of --encrypt-to cannot be combined: %v", err)
	}
	return k, nil
}

// pluginRecipient matches age1NAME1DATA. The data of a key never contains the digit 1, and the name
// is short, which tells it from most mistyped keys.
var pluginRecipient = regexp.MustCompile(`^age1[a-z0-9.+_-]{1,16}1`)

// recipientProblem says why a public key could not be parsed.
func recipientProblem(text string) string {
	switch {
	case strings.HasPrefix(text, "ssh-"):
		return "and SSH keys are not supported"
	case pluginRecipient.MatchString(text) && !strings.HasPrefix(text, "age1pq1"):
		return "and keys of hardware tokens and other age plugins are not supported"
	case strings.HasPrefix(text, "age1"):
		return "and this one is incomplete or mistyped"
	}
	return "which begins with age1"
}

// identityProblem says why a private key could not be parsed, if it is of a known kind.
func identityProblem(text string) string {
	switch {
	case strings.Contains(text, "AGE-PLUGIN-"):
		return "; keys of hardware tokens and other age plugins are not supported"
	case strings.Contains(text, "PRIVATE KEY-----"):
		return "; SSH and TLS keys are not supported"
	case strings.HasPrefix(text, "age-encryption.org/"), strings.Contains(text, "BEGIN AGE ENCRYPTED FILE"):
		return "; encrypted key files are not supported, so decrypt it with age --decrypt first"
	case strings.Contains(text, "AGE-SECRET-KEY-"):
		return "; a line of this file is incomplete or mistyped"
	}
	return ""
}

// ephemeral returns the keys for temporary files, which are encrypted if the backup is.
func (k keyring) ephemeral() (keyring, error) {
	if len(k.identities) == 0 && len(k.recipients) == 0 {
		return keyring{}, nil
	}
	identity, public, err := NewKey()
	if err != nil {
		return keyring{}, err
	}
	return parseKeys([]string{public}, []string{identity})
}

func (k keyring) encrypt(plain []byte) ([]byte, error) {
	var out bytes.Buffer
	w, err := age.Encrypt(&out, k.recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

func (k keyring) decrypt(sealed []byte) ([]byte, error) {
	in, err := age.Decrypt(bytes.NewReader(sealed), k.identities...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(in)
}

// explain returns the error for a file that has the right checksum but cannot be decrypted.
func (k keyring) explain(path string, err error) error {
	var other *age.NoIdentityMatchError
	switch {
	case len(k.identities) == 0:
		return kv.Errorf(kv.Denied, "%s is encrypted: specify its private key with --identity FILE", path)
	case errors.As(err, &other):
		return kv.Errorf(kv.Denied, "%s is encrypted to another key: specify its private key with --identity FILE; nothing was written", path)
	}
	return damaged(path, "was altered: %v", err)
}
