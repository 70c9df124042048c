package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

type object = map[string]any

// description is an OpenAPI file, with the operations that have succeeded so far.
type description struct {
	root object
	seen sync.Map
}

// at follows a path of field names and list indexes. It returns nil if there is no such element.
func at(v any, path ...string) any {
	for _, step := range path {
		switch x := v.(type) {
		case object:
			v = x[step]
		case []any:
			i, err := strconv.Atoi(step)
			if err != nil || i >= len(x) {
				return nil
			}
			v = x[i]
		default:
			return nil
		}
	}
	return v
}

func (d *description) resolve(v any) object {
	if ref, ok := at(v, "$ref").(string); ok {
		v = at(d.root, strings.Split(ref, "/")[1:]...)
	}
	o, _ := v.(object)
	return o
}

var parameterInPath = regexp.MustCompile(`\{\w+\}`)

// operation returns the operation of a request, or nil if the file has none.
func (d *description) operation(r *http.Request) object {
	for path, item := range d.root["paths"].(object) {
		pattern := parameterInPath.ReplaceAllString(strings.Replace(path, "{key}", ".*", 1), "[^/]+")
		if regexp.MustCompile("^" + pattern + "$").MatchString(r.URL.EscapedPath()) {
			return d.resolve(at(item, strings.ToLower(r.Method)))
		}
	}
	return nil
}

// checkRequest returns an error unless the file describes a request that has succeeded.
func (d *description) checkRequest(r *http.Request, body string) error {
	o := d.operation(r)
	if o == nil {
		return fmt.Errorf("there is no such operation")
	}
	d.seen.Store(o["operationId"], true)
	declared := func(in, name string) bool {
		return slices.ContainsFunc(o["parameters"].([]any), func(p any) bool { return d.resolve(p)["in"] == in && d.resolve(p)["name"] == name })
	}
	for name := range r.URL.Query() {
		if !declared("query", name) {
			return fmt.Errorf("the parameter %s is not declared", name)
		}
	}
	for _, name := range []string{"If-Match", "If-None-Match", "Idempotency-Key"} {
		if r.Header.Get(name) != "" && !declared("header", name) {
			return fmt.Errorf("the header %s is not declared", name)
		}
	}
	if body == "" || at(o, "requestBody", "content", "application/octet-stream") != nil {
		return nil
	}
	return d.checkJSON(at(o, "requestBody", "content", "application/json", "schema"), body)
}

// responseSchema returns the schema of a response's body, or nil if the body is not JSON.
func (d *description) responseSchema(a *http.Response) (schema any, _ error) {
	o := d.operation(a.Request)
	response := d.resolve(at(o, "responses", strconv.Itoa(a.StatusCode)))
	if response == nil && a.StatusCode >= 400 {
		response = d.resolve(at(d.root, "components", "responses", "Error"))
	}
	if response == nil {
		return nil, fmt.Errorf("the status %d is not declared", a.StatusCode)
	}
	for name, header := range d.resolve(response["headers"]) {
		if at(header, "required") == true && a.Header.Get(name) == "" {
			return nil, fmt.Errorf("the header %s is missing", name)
		}
	}
	kind := a.Header.Get("Content-Type")
	if schema = at(response, "content", kind, "schema"); schema == nil && response["content"] != nil {
		return nil, fmt.Errorf("the content type %q is not declared", kind)
	}
	if !strings.HasSuffix(kind, "json") || a.Request.Method == http.MethodHead {
		return nil, nil
	}
	return schema, nil
}

func (d *description) checkJSON(schema any, text string) error {
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		return err
	}
	return d.check(schema, v)
}

// check validates a value. Unlike OpenAPI, it allows no undeclared field anywhere.
func (d *description) check(schema, v any) error {
	s := d.resolve(schema)
	if options, ok := s["anyOf"].([]any); ok {
		if !slices.ContainsFunc(options, func(o any) bool { return d.check(o, v) == nil }) {
			return d.check(options[0], v)
		}
		return nil
	}
	var kind string
	var err error
	switch x := v.(type) {
	case bool:
		kind = "boolean"
	case float64:
		kind = "integer"
	case string:
		kind, err = "string", checkString(s, x)
	case []any:
		kind = "array"
		for i := 0; i < len(x) && err == nil; i++ {
			err = d.check(s["items"], x[i])
		}
	case object:
		kind, err = "object", d.checkFields(s, x)
	}
	if s["type"] != kind {
		return fmt.Errorf("%.60v has the type %s, but %v is declared", v, kind, s["type"])
	}
	return err
}

func checkString(schema object, text string) (err error) {
	switch pattern, _ := schema["pattern"].(string); {
	case schema["format"] == "byte":
		_, err = base64.StdEncoding.DecodeString(text)
	case schema["format"] == "date-time":
		_, err = time.Parse(time.RFC3339, text)
	case pattern != "" && !regexp.MustCompile(pattern).MatchString(text):
		err = fmt.Errorf("%q does not match %s", text, pattern)
	}
	return err
}

func (d *description) checkFields(schema, fields object) error {
	required, _ := schema["required"].([]any)
	for _, name := range required {
		if fields[name.(string)] == nil {
			return fmt.Errorf("%s is missing", name)
		}
	}
	for name, v := range fields {
		if err := d.check(at(schema, "properties", name), v); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// unused returns the operations that have not succeeded yet.
func (d *description) unused() (ids []any) {
	for _, item := range d.root["paths"].(object) {
		for _, o := range item.(object) {
			if _, ok := d.seen.Load(at(o, "operationId")); !ok {
				ids = append(ids, at(o, "operationId"))
			}
		}
	}
	return ids
}
