package leaks

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/proto/consolepb"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// mark is a part of everything that must stay secret.
const mark = "zqsecretqz"

// marked reports whether text has the mark, plainly, in hexadecimal, or in base64 at any offset.
func marked(text string) bool {
	forms := []string{mark, hex.EncodeToString([]byte(mark))}
	for offset := range 3 {
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(mark[offset:offset+6])))
	}
	for _, form := range forms {
		if strings.Contains(text, form) {
			return true
		}
	}
	return false
}

// sources maps the name of each thing that was fetched to its content.
type sources map[string]string

func (s sources) requireUnmarked(t *testing.T) {
	t.Helper()
	for name, text := range s {
		if marked(text) {
			t.Errorf("%s has the mark: %q", name, text)
		}
	}
}

// hasMarks returns an error unless the named sources have the mark, which shows that there is something
// to hide.
func (s sources) hasMarks(names ...string) error {
	for _, name := range names {
		if !marked(s[name]) {
			return fmt.Errorf("%s lacks the mark: %.300q", name, s[name])
		}
	}
	return nil
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// with returns the error of a call that also has a result.
func with[T any](_ T, err error) error { return err }

// pages fetches the pages of an admin port.
func pages(t *testing.T, c *http.Client, url string) sources {
	t.Helper()
	all := sources{}
	for _, path := range []string{
		"/", "/livez", "/readyz", "/metrics", "/debug/pprof/goroutine?debug=2", "/console/overview.json", "/console/overview.json?order=keys",
		"/console/heat.json", "/console/heat.json?span=1h", "/console/trend.json", "/console/coordination.json",
		"/console/keys.json?keyspace=staff", "/console/keys.json?keyspace=etcd", "/console/history.json?keyspace=staff&key=open",
	} {
		r, err := c.Get(url + path)
		ok(t, err)
		body, err := io.ReadAll(r.Body)
		ok(t, err)
		ok(t, r.Body.Close())
		all[path] = string(body)
	}
	return all
}

var plainHTTP = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// dial connects with gRPC, and with TLS unless the certificate directory is "".
func dial(t *testing.T, address, dir string) *grpc.ClientConn {
	t.Helper()
	transport := insecure.NewCredentials()
	if dir != "" {
		folder, err := certs.OpenClient(dir)
		ok(t, err)
		transport = folder.ClientDialer(nil).Credentials(address, nil)
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(transport), grpc.WithNoProxy())
	ok(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// calls makes every admin call and every call between consoles with an empty request, and some with
// arguments. It returns the encoded responses and errors.
func calls(t *testing.T, conn *grpc.ClientConn) sources {
	all := sources{}
	call := func(name, method string, request proto.Message) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var response emptypb.Empty // keeps all fields as unknown ones
		failure, _ := proto.Marshal(status.Convert(conn.Invoke(ctx, method, request, &response)).Proto())
		all[name] = string(response.ProtoReflect().GetUnknown()) + string(failure)
	}
	for _, s := range []grpc.ServiceDesc{kvpb.Admin_ServiceDesc, consolepb.Console_ServiceDesc, consolepb.Charts_ServiceDesc} {
		for _, m := range s.Methods {
			call(m.MethodName, "/"+s.ServiceName+"/"+m.MethodName, &emptypb.Empty{})
		}
	}
	call("local map", kvpb.Admin_Topology_FullMethodName, &kvpb.TopologyRequest{Local: true})
	call("details", kvpb.Admin_Topology_FullMethodName, &kvpb.TopologyRequest{Detail: true})
	call("slow requests", kvpb.Admin_NodeStatus_FullMethodName, &kvpb.NodeStatusRequest{Slow: true})
	call("former policy", kvpb.Admin_Policy_FullMethodName, &kvpb.PolicyRequest{Former: "etcd"})
	call("other quota", kvpb.Admin_SetQuota_FullMethodName, &kvpb.SetQuotaRequest{Keyspace: "default", BytesMax: 1 << 40})
	call("samples", consolepb.Console_Samples_FullMethodName, &consolepb.SamplesRequest{KeysMax: 100})
	return all
}

// commands runs kvcli's commands that inspect a cluster.
func commands(t *testing.T, c *cluster.Cluster, flags ...string) sources {
	all := sources{}
	for _, line := range []string{"status", "nodes", "partitions", "partitions --hot --why", "hot", "slow", "events", "clients", "user list", "keyspace list"} {
		r := c.CLI(t, append(strings.Fields(line+" -o json"), flags...)...)
		all["kvcli "+line] = r.Stdout + r.Stderr
	}
	return all
}

// requirePrivate fails if the group or others have any permission for a file or a directory, or below it.
func requirePrivate(t *testing.T, root string) {
	t.Helper()
	ok(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return err
	}))
}

// openUp gives everybody access to a tree, as a careless copy does.
func openUp(t *testing.T, root string) {
	t.Helper()
	ok(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode().Perm()|0o055)
	}))
}
