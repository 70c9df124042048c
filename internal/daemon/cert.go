package daemon

import (
	"crypto/x509"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/localpath"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

const certLong = `Create the certificates of a cluster. Each directory holds one identity: pass it to kvd start or
kvcli with --certs. An existing key is never overwritten. --renew issues a new certificate for the
key in a directory, and running nodes and clients load it automatically.`

func newCert() *cobra.Command {
	c := &cobra.Command{
		Use:     "cert",
		Example: "  kvd cert ca --out ca\n  kvd cert node --ca ca --out n1 n1.example 10.0.0.1\n  kvd cert client --ca ca --out admin admin",
		Short:   "Create and renew certificates",
		Long:    certLong,
		Args:    noArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newCertCA(), newCertNode(), newCertClient())
	return c
}

func newCertCA() *cobra.Command {
	c := &cobra.Command{
		Use:     "ca --out DIR",
		Example: "  kvd cert ca --out ca",
		Short:   "Create the CA of a cluster; its ca.key gives full access to the cluster",
		Args:    noArgs,
	}
	return issueCommand(c, certs.CALifetimeDefault,
		func(r certs.Request, _ []string) (*x509.Certificate, error) { return certs.MakeCA(r) })
}

func newCertNode() *cobra.Command {
	c := &cobra.Command{
		Use:     "node --ca DIR --out DIR [HOST|IP]...",
		Example: "  kvd cert node --ca ca --out n1 n1.example 10.0.0.1\n  kvd cert node --ca ca --out n1 --renew",
		Short:   "Create a node certificate for localhost and the given names, which browsers, curl and etcd clients verify",
	}
	return signedIssueCommand(c, (*certs.Authority).MakeNode)
}

func newCertClient() *cobra.Command {
	c := &cobra.Command{
		Use:     "client --ca DIR --out DIR USER",
		Example: "  kvd cert client --ca ca --out alice alice\n  kvd cert client --ca ca --out alice --renew --lifetime 90d",
		Short:   "Create a user certificate; the user admin has full access, and other users need grants from kvcli user",
	}
	return signedIssueCommand(c, func(a *certs.Authority, r certs.Request, args ...string) (*x509.Certificate, error) {
		if len(args) > 1 || len(args) == 0 && !r.Renew {
			return nil, kv.Errorf(kv.Invalid, "give exactly one user name, for example: kvd cert client --ca ca --out alice alice")
		}
		return a.MakeClient(r, strings.Join(args, ""))
	})
}

// signedIssueCommand is like issueCommand, and adds the --ca flag for a certificate that a CA
// signs.
func signedIssueCommand(
	c *cobra.Command, issue func(*certs.Authority, certs.Request, ...string) (*x509.Certificate, error),
) *cobra.Command {
	dir := c.Flags().String("ca", "", "`directory` of the signing CA, as created by kvd cert ca")
	return issueCommand(c, certs.LifetimeDefault, func(r certs.Request, args []string) (*x509.Certificate, error) {
		if *dir == "" {
			return nil, kv.Errorf(kv.Invalid, "no CA directory: give one with --ca, or create one with kvd cert ca --out DIR")
		}
		a, err := certs.OpenAuthority(*dir)
		if err != nil {
			return nil, err
		}
		return issue(a, r, args...)
	})
}

const day = 24 * time.Hour

// issueCommand adds the flags and the run function of a command that issues one certificate. usual
// is the default lifetime.
func issueCommand(
	c *cobra.Command, usual time.Duration, issue func(certs.Request, []string) (*x509.Certificate, error),
) *cobra.Command {
	var r certs.Request
	c.Flags().StringVar(&r.Dir, "out", "", "`directory` to write the certificate and key to; created if it does not exist")
	c.Flags().BoolVar(&r.Renew, "renew", false, "replace the certificate in the --out directory, and keep its key")
	lifetime := c.Flags().String("lifetime", fmt.Sprintf("%dd", usual/day), "`duration` for which the certificate is valid, such as 90d or 12h")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if r.Dir == "" {
			return kv.Errorf(kv.Invalid, "no output directory: give one with --out")
		}
		if _, err := localpath.Check(r.Dir); err != nil {
			return err
		}
		if r.Lifetime, err = parseLifetime(*lifetime); err != nil {
			return err
		}
		made, err := issue(r, args)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "%s: %s, valid until %s\n", r.Dir,
			describeCertificate(made), made.NotAfter.Format(time.RFC3339))
		return err
	}
	return c
}

func parseLifetime(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 16)
		d = time.Duration(n) * day
	}
	if err != nil || d < time.Second {
		return 0, invalidValue("lifetime", text, "must be a duration from 1s to 65535d, like 90d or 12h")
	}
	return d, nil
}

func describeCertificate(c *x509.Certificate) string {
	switch {
	case c.IsCA:
		return "a CA (keep " + certs.CAKeyFile + " secret, and off the nodes)"
	case len(c.DNSNames) > 0:
		return "a node (" + strings.Join(certs.HostNames(c), ", ") + ")"
	}
	return "the user " + c.Subject.CommonName
}
