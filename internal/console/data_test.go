package console

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWhoSeesStoredData(t *testing.T) {
	for _, x := range []struct {
		access     DataAccess
		from       string
		header     string
		tls, shown bool
	}{
		{access: DataAdmins, from: "127.0.0.1:5"},
		{access: DataAdmins, from: "192.0.2.1:5", tls: true, shown: true},
		{access: DataLocal, from: "127.0.0.1:5", shown: true},
		{access: DataLocal, from: "[::1]:5", shown: true},
		{access: DataLocal, from: "192.0.2.1:5"},
		{access: DataLocal, from: "127.0.0.1:5", header: "X-Forwarded-For"},
		{access: DataLocal, from: "192.0.2.1:5", tls: true, shown: true},
		{access: DataAll, from: "192.0.2.1:5", shown: true},
		{access: DataOff, from: "127.0.0.1:5", tls: true},
		{from: "127.0.0.1:5"},
	} {
		c := New(&fakeNode{}, Options{DataAccess: x.access})
		for _, path := range []string{"coordination", "keys", "history"} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://localhost/console/"+path+".json", nil)
			if r.RemoteAddr = x.from; x.header != "" {
				r.Header.Set(x.header, "192.0.2.1")
			}
			if x.tls {
				r.TLS = &tls.ConnectionState{}
			}
			c.routes.ServeHTTP(w, r) // as if the viewer had logged in
			if strings.Contains(w.Body.String(), "--console-data") == x.shown {
				t.Errorf("%+v, %s: %s", x, path, w.Body)
			}
		}
	}
}
