package httpapi

import (
	"encoding/base64"
	"encoding/binary"
)

// misusedPageTokens passes the token of each request to each other one.
func misusedPageTokens(s caller) {
	early := ""
	for _, key := range []string{"misused/a", "misused/b", "misused/c", "misused/a"} {
		s.must("PUT", "shop/keys/"+key, "v")
		if early == "" {
			early = s.must("GET", "shop/keys?prefix=misused/", "").get("read_timestamp")
		}
	}
	requests := []string{
		"shop/keys?prefix=misused/", "shop/keys?prefix=misused", "shop/keys?prefix=misused/&reverse=true", "shop/list?prefix=misused/",
		"shop/list?prefix=misused/&reverse=true", "shop/list?prefix=misused/&delimiter=:", "shop/history/misused/a?keys_only=true",
	}
	for _, first := range requests {
		token := "&page_token=" + s.must("GET", first+"&limit=1", "").get("next_page_token")
		s.must("GET", first+token, "")
		s.fails("400 invalid", "GET", first+token+"&at="+early+"&limit=1", "")
		for _, other := range requests {
			if other != first {
				s.fails("400 invalid", "GET", other+token, "")
			}
		}
	}

	// A token of 0.5.0 lacks the digest of its request.
	b, err := base64.RawURLEncoding.DecodeString(s.must("GET", requests[0]+"&limit=1", "").get("next_page_token"))
	s.ok(err)
	_, n := binary.Uvarint(b[1:])
	old := "&page_token=" + base64.RawURLEncoding.EncodeToString(append([]byte{1}, b[1+n:]...))
	s.equal(s.must("GET", requests[0]+old, "").each("pairs", "key")[0], "misused/b")
	s.fails("400 invalid", "GET", "shop/keys?prefix=u/"+old, "")
}
