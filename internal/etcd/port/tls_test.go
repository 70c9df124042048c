package port

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

const apiServerUser = "kube-apiserver-etcd-client"

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rsaCertificate signs a template by a CA, or by itself.
func rsaCertificate(t *testing.T, c *x509.Certificate, ca *tls.Certificate) tls.Certificate {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	noError(t, err)
	c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca = cmp.Or(ca, &tls.Certificate{Leaf: c, PrivateKey: key})
	der, err := x509.CreateCertificate(rand.Reader, c, ca.Leaf, key.Public(), ca.PrivateKey)
	noError(t, err)
	c, err = x509.ParseCertificate(der)
	noError(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: c}
}

// apiServerConfig has RSA keys, TLS 1.2, and a CA of its own, which it adds to a node's folder.
func apiServerConfig(t *testing.T, node string) *tls.Config {
	ca := rsaCertificate(t, &x509.Certificate{Subject: pkix.Name{CommonName: "etcd-ca"}, IsCA: true, BasicConstraintsValid: true}, nil)
	own := rsaCertificate(t, &x509.Certificate{Subject: pkix.Name{CommonName: apiServerUser}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, &ca)
	noError(t, os.WriteFile(filepath.Join(node, certs.ClientCAFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate[0]}), 0o600))
	roots, err := os.ReadFile(filepath.Join(node, certs.CAFile))
	noError(t, err)
	c := &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: x509.NewCertPool(), MaxVersion: tls.VersionTLS12}
	c.RootCAs.AppendCertsFromPEM(roots)
	return c
}

func TestPortTakesAnAPIServersCertificate(t *testing.T) {
	ctx, ca := t.Context(), certstest.New(t)
	node := ca.Node()
	config := apiServerConfig(t, node)
	dir, err := certs.OpenNode(node)
	noError(t, err)
	address, port := startNode(t, func(o *host.Options) { o.Network.Certs = dir })
	dial := func(creds credentials.TransportCredentials) *grpc.ClientConn {
		conn, err := grpc.NewClient("passthrough:///"+port, grpc.WithTransportCredentials(creds), grpc.WithNoProxy())
		noError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	put := &pb.PutRequest{Key: []byte("/registry/pods/a"), Value: make([]byte, 1<<20)}
	if _, err := pb.NewKVClient(dial(insecure.NewCredentials())).Put(ctx, put); status.Code(err) != codes.Unauthenticated || !strings.Contains(err.Error(), certs.EncryptedOnly) {
		t.Errorf("a plain client: %v", err)
	}
	admin, err := client.Open(ctx, address, client.WithCerts(ca.Client("admin")))
	noError(t, err)
	defer admin.Close()
	noError(t, admin.Admin().AddUser(ctx, apiServerUser))
	noError(t, admin.Admin().Grant(ctx, apiServerUser, client.Grant{Verb: kv.VerbWrite, Keyspace: "etcd"}))
	conn := dial(credentials.NewTLS(config))
	_, err = pb.NewKVClient(conn).Put(ctx, put)
	noError(t, err)

	var list *pb.MemberListResponse
	for end := time.Now().Add(time.Minute); len(list.GetMembers()) == 0 && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		list, err = pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
		noError(t, err)
	}
	if text := list.String(); !strings.Contains(text, "https://"+port) || !strings.Contains(text, "https://"+address) {
		t.Errorf("members: %s", text)
	}
	curl := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: config.RootCAs}, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	for url, want := range map[string]string{"https://%s/health": `"true"`, "https://%s/version": "etcdserver", "http://%s/health": certs.EncryptedOnly} {
		r, err := curl.Get(fmt.Sprintf(url, port))
		noError(t, err)
		if body, err := io.ReadAll(r.Body); errors.Join(err, r.Body.Close()) != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s: %s, %v", url, body, err)
		}
	}
}
