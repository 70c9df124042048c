package main

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// login is the flags that give a token. Of --token and --token-file the later one counts, and either instead of the environment.
type login struct {
	user, token, file string
}

func (l *login) addFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&l.user, "user", l.user, "`NAME` of the user whose token is given; it may be left out (or KVD_USER)")
	// These are functions, since the help would show the value of a plain flag.
	f.Func("token", "`TOKEN` of a user, instead of a certificate; others see it in the list of processes (or KVD_TOKEN)", func(token string) error {
		l.token, l.file = token, ""
		return notEmpty(token)
	})
	f.Func("token-file", "`FILE` with the token of a user (or KVD_TOKEN_FILE)", func(path string) error {
		l.token, l.file = "", path
		return notEmpty(path)
	})
}

// notEmpty keeps a script with an unset variable from going on as the user of its certificate.
func notEmpty(value string) error {
	if value == "" {
		return errors.New("it is empty")
	}
	return nil
}

// secret is the token; "" if none is given.
func (l login) secret() (string, error) {
	switch {
	case l.file != "":
		return readToken(l.file)
	case l.user != "" && l.token == "":
		return "", usage("--user goes with --token, --token-file or KVD_TOKEN; without a token the certificate in --certs names the user")
	}
	return l.token, nil
}

// readToken does not name the file in its errors: the token may have been given in its place.
func readToken(path string) (string, error) {
	const bytesMax = 4 << 10 // more than any token has
	var text []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, bytesMax))
	}
	if err != nil {
		return "", usage("--token-file cannot be read: %v", errors.Unwrap(err))
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return "", usage("--token-file is empty: put into it what kvcli user token has printed")
	}
	return token, nil
}

// withoutToken is arguments as they may be shown.
func withoutToken(args []string) []string {
	shown := slices.Clone(args)
	for i, a := range args {
		if strings.HasPrefix(a, "--token=") {
			shown[i] = "--token=..."
		} else if i > 0 && args[i-1] == "--token" {
			shown[i] = "..."
		}
	}
	return shown
}
