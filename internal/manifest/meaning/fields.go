package meaning

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"mime"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// sameFields detects injection into an HTTP body. old is the body as release 0.2.0 renders it, with values pasted in unescaped, and
// current is the body with escaped values. It reports whether old is well-formed and has no additional fields.
func sameFields(old, current, contentType string) bool {
	switch media, _, _ := mime.ParseMediaType(contentType); {
	case old == current:
		return true
	case strings.HasSuffix(media, "xml"), media == "text/html":
		return countXMLFields(old) == countXMLFields(current)
	case strings.HasSuffix(media, "yaml"):
		return readYAML(old).within(readYAML(current))
	case media == "application/x-www-form-urlencoded":
		return strings.Count(old, "&") == strings.Count(current, "&")
	}
	broken := json.Valid([]byte(current)) && !json.Valid([]byte(old))
	return !broken && countJSONFields(old) == countJSONFields(current)
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

func countJSONFields(text string) int {
	return strings.Count(jsonString.ReplaceAllString(text, ""), ":")
}

// countXMLFields counts elements and attributes.
func countXMLFields(text string) (n int) {
	decoder := xml.NewDecoder(strings.NewReader(text))
	decoder.Strict = false
	decoder.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	for {
		token, err := decoder.RawToken()
		if err != nil {
			return n
		}
		if start, ok := token.(xml.StartElement); ok {
			n += 1 + len(start.Attr)
		}
	}
}

// yamlContent is the content of YAML documents, in a form that can be compared regardless of formatting.
type yamlContent struct {
	nodes []string
	// fields counts how often each key occurs.
	fields map[string]int
	valid  bool
}

// within reports whether c is valid, and has no field that another lacks.
func (c yamlContent) within(other yamlContent) bool {
	for key, n := range c.fields {
		if n > other.fields[key] {
			return false
		}
	}
	return c.valid
}

func readYAML(text string) yamlContent {
	c := yamlContent{fields: map[string]int{}}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); err != nil {
			c.valid = errors.Is(err, io.EOF)
			return c
		}
		if root := document.Content[0]; root.ShortTag() != "!!null" {
			c.add(root)
		}
	}
}

func (c *yamlContent) add(n *yaml.Node) {
	if n.ShortTag() == "!!null" {
		c.nodes = append(c.nodes, "null")
		return
	}
	c.nodes = append(c.nodes, fmt.Sprintln(n.Kind, len(n.Content), n.Value))
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			c.fields[child.Value]++
		}
		c.add(child)
	}
}
