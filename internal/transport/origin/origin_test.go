package origin

import (
	"net/http/httptest"
	"testing"
)

func TestCheck(t *testing.T) {
	listed := []string{"https://Admin.example/"}
	for _, c := range []struct {
		origins, allowed []string
		ok               bool
	}{
		{nil, nil, true},
		{[]string{"https://other.example"}, nil, false},
		{[]string{"http://node.example:2379"}, nil, false}, // equals the Host header, as after DNS rebinding
		{[]string{"null"}, listed, false},
		{[]string{""}, listed, false},
		{[]string{"https://admin.example"}, listed, true},
		{[]string{"http://admin.example"}, listed, false},
		{[]string{"https://admin.example.other.example"}, listed, false},
		{[]string{"https://admin.example", "https://other.example"}, listed, false},
		{[]string{"https://other.example"}, []string{Any}, true},
	} {
		r := httptest.NewRequest("POST", "http://node.example:2379/", nil)
		r.Header["Origin"] = c.origins
		if err := Check(r, c.allowed); (err == nil) != c.ok {
			t.Errorf("origins %q with %q allowed: %v", c.origins, c.allowed, err)
		}
	}
}

func TestValidate(t *testing.T) {
	for entry, ok := range map[string]bool{
		"*": true, "https://a.example": true, "http://[::1]:80/": true,
		"": false, "a.example": false, "a.example:80": false, "https://a.example/page": false,
	} {
		if err := Validate(entry); (err == nil) != ok {
			t.Errorf("%q: %v", entry, err)
		}
	}
}
