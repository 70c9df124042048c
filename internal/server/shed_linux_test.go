package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/resource/admission"
)

// A node that is behind in accepting connections would never catch up if it served their requests.
func TestHTTPShedsRequestsThatWaitedToBeAccepted(t *testing.T) {
	l := listen(t)
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET /v1/default/keys/k?timeout=100ms HTTP/1.1\r\nHost: localhost\r\n\r\n")
	time.Sleep(200 * time.Millisecond)
	serveOn(t, l, &overloaded{expects: true})
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), admission.ErrShed.Message) {
		t.Errorf("got %s: %s", r.Status, body)
	}
}
