package httpapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/proto/apipb"
)

var update = flag.Bool("update", false, "rewrite proto/apipb/openapi.json and the errors in docs/build/api.md")

// TestOpenAPIIsCurrent generates the OpenAPI file from the routes and api.proto. Package test/system/httpapi
// checks the file against a real node.
func TestOpenAPIIsCurrent(t *testing.T) {
	source, err := os.ReadFile("../../../proto/apipb/api.proto")
	if err != nil {
		t.Fatal(err)
	}
	g := generator{comments: commentsOf(string(source)), schemas: object{}}
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetIndent("", " ")
	out.SetEscapeHTML(false)
	if err := out.Encode(g.document()); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("../../../proto/apipb/openapi.json", text.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if text.String() != apipb.OpenAPI {
		t.Error("proto/apipb/openapi.json is out of date: run go test ./internal/server/httpapi -run TestOpenAPIIsCurrent -update")
	}
}

func TestEveryMethodHasARoute(t *testing.T) {
	for name := range methodDescriptors() {
		if !slices.ContainsFunc(routes, func(r route) bool { return r.call == name }) {
			t.Errorf("%s has no route", name)
		}
	}
}

func methodDescriptors() map[string]protoreflect.MethodDescriptor {
	all, services := map[string]protoreflect.MethodDescriptor{}, apipb.File_proto_apipb_api_proto.Services()
	for i := range services.Len() {
		s := services.Get(i)
		for j := range s.Methods().Len() {
			all["/"+string(s.FullName())+"/"+string(s.Methods().Get(j).Name())] = s.Methods().Get(j)
		}
	}
	return all
}

var declaration = regexp.MustCompile(`^(?:(?:service|message) (\w+) \{\}?|(?:rpc|oneof) (\w+).*?|[\w. ]+ (\w+) = \d+;)(?: // (.*))?$`)

// commentsOf returns the comments of a .proto file, by TYPE or TYPE.MEMBER. Generated code does not
// keep them in a form that a program can read.
func commentsOf(source string) map[string]string {
	all, outer, above := map[string]string{}, "", []string(nil)
	for line := range strings.Lines(source) {
		line = strings.TrimSpace(line)
		if text, ok := strings.CutPrefix(line, "// "); ok {
			above = append(above, text)
			continue
		}
		if m := declaration.FindStringSubmatch(line); m != nil && m[1] != "" {
			outer = m[1]
			all[outer] = strings.Join(above, " ")
		} else if m != nil {
			all[outer+"."+m[2]+m[3]] = strings.Join(above, " ") + m[4]
		}
		above = nil
	}
	return all
}

type object = map[string]any

type generator struct {
	comments map[string]string
	schemas  object
}

const overview = `The HTTP API of kvd, on the main port of every node. docs/build/api.md is the manual.

A key or a value is text under the field's own name, or base64 under that name with the suffix _base64. Responses use base64 only for bytes that are not valid UTF-8. 64-bit integers are strings, and requests may also use numbers below 2^53. Durations are strings such as "500ms", "10s" or "7d".

The fields of a JSON body that are not objects or arrays can be given in the query instead. A key in a path may contain slashes. An unknown field or parameter is an error.

If a node has forwarded a call that is not a stream, the header Kvd-Leader of a successful response has the advertised address of the node to which it was last forwarded.`

func (g generator) document() object {
	paths, methods := object{}, methodDescriptors()
	for i, r := range routes {
		if paths[r.path] == nil {
			paths[r.path] = object{}
		}
		o := g.operation(r, methods[r.call])
		if slices.ContainsFunc(routes[:i], func(first route) bool { return first.call == r.call }) {
			o["operationId"] = o["operationId"].(string) + "By" + r.method[:1] + strings.ToLower(r.method[1:])
		}
		paths[r.path].(object)[strings.ToLower(r.method)] = o
	}
	failure := g.reference((&apipb.ErrorResponse{}).ProtoReflect().Descriptor(), true)
	var kinds []string
	for _, k := range slices.Sorted(maps.Keys(statuses)) {
		kinds = append(kinds, kindName(k)+" ("+strconv.Itoa(statuses[k])+")")
	}
	return object{
		"openapi": "3.0.3", "info": object{"title": "kvd", "version": "1", "description": overview, "license": object{"name": "Apache-2.0"}},
		"servers": []object{{"url": "http://127.0.0.1:7411"}}, "security": []object{{}, {"token": []string{}}}, "paths": paths,
		"components": object{
			"schemas":         g.schemas,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer", "description": "A token from kvcli user token. It needs TLS. A client certificate works too."}},
			"parameters": object{
				"strict":  declare("strict", "query", "Has no effect, because a blank argument is always refused. Nodes of release 0.6.0 need it for that.", object{"type": "boolean"}),
				"timeout": declare("timeout", "query", "How long the node works on the request. The default is 10s, and no limit for streams and waits.", object{"type": "string"}),
			},
			"responses": object{"Error": object{
				"description": "An error. Its kinds and their statuses are: " + strings.Join(kinds, ", ") + ". A caller that is not authenticated gets denied with 401, and an unknown path or method gets invalid with 404 or 405.",
				"content":     content("application/json", failure),
			}},
		},
	}
}

func content(kind string, schema object) object { return object{kind: object{"schema": schema}} }

func declare(name, in, description string, schema object) object {
	p := object{"name": name, "in": in, "schema": schema}
	if description != "" {
		p["description"] = description
	}
	if in == "path" {
		p["required"] = true
	}
	return p
}

func (g generator) comment(d protoreflect.Descriptor) string {
	return g.comments[strings.TrimPrefix(string(d.FullName()), "kvd.api.v1.")]
}

func (g generator) operation(r route, m protoreflect.MethodDescriptor) object {
	text, binary := object{"type": "string"}, object{"type": "string", "format": "binary"}
	ok := object{"description": "Success.", "content": content("application/json", g.reference(m.Output(), true))}
	responses := object{"200": ok, "default": object{"$ref": "#/components/responses/Error"}}
	o := object{"operationId": string(m.Name()), "tags": []string{string(m.Parent().Name())}, "description": g.comment(m), "responses": responses}
	parameters, body := g.inputs(r, m.Input())
	if body != nil {
		o["requestBody"] = object{"content": content("application/json", body)}
	}
	if r.path == keyPath {
		parameters = append(parameters,
			declare("If-Match", "header", "The key must have this ETag. * means that it must exist.", text),
			declare("If-None-Match", "header", "For a write, * means that the key must not exist. A read gets 304 if the key has this ETag.", text))
		if r.method != http.MethodDelete {
			ok["headers"] = object{"ETag": object{"description": "The version of the key, in quotes.", "required": true, "schema": text}}
		}
	}
	switch {
	case r.call == apipb.Keys_Put_FullMethodName:
		o["requestBody"] = object{"description": "The value.", "content": content("application/octet-stream", binary)}
	case r.call == apipb.Keys_Get_FullMethodName:
		ok["headers"].(object)["Kvd-Expires-At"] = object{"description": "With with_expiry: when the key expires, in RFC 3339, if it has a TTL.", "schema": text}
		delete(g.schemas, string(m.Output().Name()))
		ok["content"], responses["304"] = content("application/octet-stream", binary), object{"description": "The key has the version in If-None-Match."}
	case m.IsStreamingServer():
		ok["description"] = "A stream with one JSON object in each line. An error is its last line. Spaces before an object keep the connection alive."
		line := object{"anyOf": []object{g.reference(m.Output(), true), {"$ref": "#/components/schemas/ErrorResponse"}}}
		ok["content"] = content("application/x-ndjson", line)
	}
	o["parameters"] = append(parameters, object{"$ref": "#/components/parameters/timeout"}, object{"$ref": "#/components/parameters/strict"})
	return o
}

// inputs returns the parameters of a route, and the schema of its JSON body, or nil.
func (g generator) inputs(r route, request protoreflect.MessageDescriptor) (parameters []object, body object) {
	raw := r.call == apipb.Keys_Put_FullMethodName
	hasBody := !raw && (r.method == http.MethodPost || r.method == http.MethodPut)
	properties := object{}
	for i := range request.Fields().Len() {
		f := request.Fields().Get(i)
		switch name := string(f.Name()); {
		case strings.Contains(r.path, "{"+name+"}"):
			parameters = append(parameters, declare(name, "path", "", g.schema(f, false)))
		case name == "idempotency_key" && f.HasOptionalKeyword():
			parameters = append(parameters, declare("Idempotency-Key", "header", g.comments["CommitRequest.idempotency_key"], g.schema(f, false)))
			g.addProperty(properties, f, false)
		case raw && name == "value":
		default:
			if isText(f) {
				parameters = append(parameters, declare(name, "query", g.comment(f), g.schema(f, false)))
			}
			g.addProperty(properties, f, false)
		}
	}
	if hasBody && len(properties) > 0 {
		body = object{"type": "object", "properties": properties, "additionalProperties": false}
	}
	return parameters, body
}

func (g generator) addProperty(properties object, f protoreflect.FieldDescriptor, response bool) {
	s := g.schema(f, response)
	if c := g.comment(f); c != "" && s["$ref"] == nil { // OpenAPI 3.0 ignores the siblings of a reference
		s["description"] = c
	}
	properties[string(f.Name())] = s
	if f.Kind() == protoreflect.BytesKind {
		properties[string(f.Name())+base64Suffix] = object{"type": "string", "format": "byte"}
	}
}

func (g generator) schema(f protoreflect.FieldDescriptor, response bool) object {
	switch m := f.Message(); {
	case f.IsList():
		return object{"type": "array", "items": g.reference(m, response)}
	case m != nil && m.FullName() == durationName:
		return object{"type": "string", "example": "10s"}
	case m != nil && m.FullName() == "google.protobuf.Timestamp":
		return object{"type": "string", "format": "date-time"}
	case m != nil:
		return g.reference(m, response)
	}
	return map[protoreflect.Kind]object{
		protoreflect.StringKind: {"type": "string"}, protoreflect.BytesKind: {"type": "string"}, protoreflect.BoolKind: {"type": "boolean"},
		protoreflect.Uint32Kind: {"type": "integer", "minimum": 0},
		protoreflect.Int64Kind:  {"type": "string", "pattern": "^-?[0-9]+$"}, protoreflect.Uint64Kind: {"type": "string", "pattern": "^[0-9]+$"},
	}[f.Kind()]
}

// reference adds the schema of a message, and returns a reference to it. Later releases may add
// fields to a response, so only requests are closed.
func (g generator) reference(m protoreflect.MessageDescriptor, response bool) object {
	properties, required := object{}, []string(nil)
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		if g.addProperty(properties, f, response); response && !f.HasPresence() && f.Kind() != protoreflect.BytesKind {
			required = append(required, string(f.Name()))
		}
	}
	s := object{"type": "object", "properties": properties}
	if c := g.comment(m); c != "" {
		s["description"] = c
	}
	if required != nil {
		s["required"] = required
	}
	if !response {
		s["additionalProperties"] = false
	}
	g.schemas[string(m.Name())] = s
	return object{"$ref": "#/components/schemas/" + string(m.Name())}
}
