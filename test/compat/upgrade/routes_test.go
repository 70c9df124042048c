package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestReleasedRoutesRemain compares the OpenAPI file with that of the previous release. Package test/system/httpapi
// checks that the server follows the file.
func TestReleasedRoutesRemain(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(cluster.ReleasedSource(t, previous.commit), "proto/apipb/openapi.json"))
	if err != nil {
		t.Fatal(err)
	}
	released := flatten(t, string(text))
	for _, change := range breakingChanges(released, flatten(t, apipb.OpenAPI)) {
		t.Errorf("breaks programs written for %s: %s", previous.name(), change)
	}
	for _, planted := range [][2]string{
		{`/counters/`, `/sums/`},
		{`"name": "keep_ttl"`, `"name": "keep"`},
		{`"name": "keep_ttl"`, `"name": "keep_ttl", "required": true`},
		{`"next_page_token": {`, `"next": {`},
		{`"type": "boolean"`, `"type": "string"`},
		{`"Fence": {`, `"Fence": {"required": ["key"],`},
		{`conflict (409)`, `conflict (412)`},
	} {
		if breakingChanges(released, flatten(t, strings.Replace(string(text), planted[0], planted[1], 1))) == nil {
			t.Errorf("the change from %s to %s goes unnoticed", planted[0], planted[1])
		}
	}
}

// breakingChanges returns the facts that no longer hold, and the new demands on released requests.
func breakingChanges(released, current map[string]bool) (found []string) {
	for _, fact := range slices.Sorted(maps.Keys(released)) {
		if !current[fact] {
			found = append(found, "removed:"+fact)
		}
	}
	for _, fact := range slices.Sorted(maps.Keys(current)) {
		owner, _, demands := strings.Cut(fact, " required")
		owner, _, _ = strings.Cut(owner, " parameters")
		if demands && released[owner] && !released[fact] && !strings.Contains(fact, " responses ") {
			found = append(found, "added:"+fact)
		}
	}
	return found
}

// errorStatus matches an error kind and its status, which the file lists only in a description.
var errorStatus = regexp.MustCompile(`\w+ \(\d{3}\)`)

// flatten returns the path of every element and value in the routes of an OpenAPI file. It follows
// references, ignores prose and the order of lists, and identifies parameters by their names.
func flatten(t *testing.T, text string) map[string]bool {
	type object = map[string]any
	var file struct {
		Paths      object
		Components map[string]object
	}
	must(t, json.Unmarshal([]byte(text), &file))
	facts := map[string]bool{}
	for _, status := range errorStatus.FindAllString(text, -1) {
		facts[" error "+status] = true
	}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		facts[path] = true
		switch v := v.(type) {
		case object:
			if name, ok := v["name"].(string); ok {
				path += " " + name
			}
			for key, field := range v {
				if text, ok := field.(string); key == "$ref" {
					parts := strings.Split(text, "/") // #/components/KIND/NAME
					walk(path, file.Components[parts[2]][parts[3]])
				} else if !ok || key != "description" && key != "example" {
					walk(path+" "+key, field)
				}
			}
		case []any:
			for _, element := range v {
				walk(path, element)
			}
		default:
			facts[fmt.Sprint(path, " = ", v)] = true
		}
	}
	walk("", file.Paths)
	return facts
}
