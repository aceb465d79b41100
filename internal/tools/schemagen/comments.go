package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// comments is the part of an OpenAPI document that contains the comments of protobuf messages and fields.
type comments struct {
	Definitions map[string]struct {
		Description string
		Properties  map[string]struct{ Description, Title string }
		Title       string
	}
}

func readComments(path string) (comments, error) {
	var c comments
	data, err := os.ReadFile(path)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return c, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if len(c.Definitions) == 0 {
		return c, fmt.Errorf("cannot read %s: no definitions in it", path)
	}
	return c, nil
}

// message returns the comment of a message. The OpenAPI generator stores a one-line comment without a full stop as the title, and any
// other comment as the description.
func (c comments) message(m protoreflect.MessageDescriptor) string {
	d := c.Definitions["v1"+string(m.Name())]
	return cmp.Or(d.Description, d.Title)
}

func (c comments) field(f protoreflect.FieldDescriptor) string {
	p := c.Definitions["v1"+string(f.Parent().Name())].Properties[f.JSONName()]
	return cmp.Or(p.Description, p.Title)
}
