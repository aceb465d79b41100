package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// document contains the parts of an OpenAPI document that the API reference page at /docs shows. The page's template calls its methods.
type document struct {
	Info       struct{ Title, Description string }
	Tags       []struct{ Name, Description string }
	Paths      map[string]map[string]operation
	Components struct {
		Parameters map[string]parameter
		Examples   map[string]struct{ Value any }
		Schemas    map[string]*schema
	}
}

type operation struct {
	Method, Path string `yaml:"-"`
	ID           string `yaml:"operationId"`
	Role         string `yaml:"x-role"`
	Description  string
	Tags         []string
	Parameters   []parameter
	Body         *body `yaml:"requestBody"`
	Responses    map[string]body
}

type parameter struct {
	Ref                   string `yaml:"$ref"`
	Name, In, Description string
	Schema                *schema
}

type body struct {
	Description string
	Content     map[string]struct{ Schema *schema }
	Item        *schema `yaml:"x-itemSchema"`
}

type schema struct {
	Ref                          string `yaml:"$ref"`
	Type                         any
	Description, Format, Pattern string
	Encoding                     string `yaml:"contentEncoding"`
	Enum, Required               []string
	Meanings                     []string `yaml:"x-enum-descriptions"`
	Items                        *schema
	AnyOf                        []*schema `yaml:"anyOf"`
	Properties                   map[string]*schema
}

// Operations returns the operations that have a tag, sorted by path and method.
func (d *document) Operations(tag string) (list []operation) {
	for route, methods := range d.Paths {
		for method, op := range methods {
			if op.Method, op.Path = strings.ToUpper(method), route; slices.Contains(op.Tags, tag) {
				list = append(list, op)
			}
		}
	}
	slices.SortFunc(list, func(a, b operation) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Method, b.Method)) })
	return list
}

// Resolve follows a reference to a shared parameter.
func (d *document) Resolve(p parameter) parameter {
	if p.Ref != "" {
		return d.Components.Parameters[path.Base(p.Ref)]
	}
	return p
}

// Example returns a request body for an operation, or "".
func (d *document) Example(id string) (string, error) {
	example, ok := d.Components.Examples[id]
	if !ok {
		return "", nil
	}
	body, err := json.Marshal(example.Value)
	return string(body), err
}

// TypeName returns the name under which the page shows a schema's type. For a nullable type, it omits "null".
func (s *schema) TypeName() string {
	name := s.Type
	if names, ok := name.([]any); ok {
		name = names[0]
	}
	switch {
	case name == "object":
		return "map"
	case name != "string":
		return fmt.Sprint(name)
	case strings.HasSuffix(s.Pattern, ")?s$"): // the end of the pattern for durations such as "1.5s"
		return "duration"
	}
	return cmp.Or(s.Format, s.Encoding, "string")
}
