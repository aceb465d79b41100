package fill

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"mime"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

// Body escapes each value for a content type: JSON, XML, YAML or a form. In other types, values stay as they are. Without a type, a body
// is JSON unless it begins with other text.
func Body(pieces []tmpl.Piece, contentType string) (string, error) {
	media, parameters, _ := mime.ParseMediaType(contentType)
	switch {
	case strings.Contains(media, "json"), contentType == "" && beginsAsJSON(pieces):
		return join(pieces, &jsonText{})
	case strings.HasSuffix(media, "xml"), media == "text/html":
		return join(pieces, &xmlText{})
	case strings.HasSuffix(media, "yaml"):
		return inYAML(pieces, nil)
	case media == "application/x-www-form-urlencoded":
		return join(pieces, formText{})
	}
	return join(pieces, plainText{boundary: parameters["boundary"]})
}

// OneValue reports whether a text is one value and white space.
func OneValue(pieces []tmpl.Piece) bool {
	rest := slices.DeleteFunc(slices.Clone(pieces), func(p tmpl.Piece) bool { return strings.TrimSpace(p.Text) == "" })
	return len(rest) == 1 && rest[0].Kind != tmpl.Literal
}

func beginsAsJSON(pieces []tmpl.Piece) bool {
	values := 0
	for _, p := range pieces {
		if text := strings.TrimSpace(p.Text); p.Kind != tmpl.Literal {
			values++
		} else if text != "" {
			return values == 0 && strings.ContainsAny(text[:1], `{["`)
		}
	}
	return values == 1
}

// syntax follows the author's text, to know what a value must look like at its end.
type syntax interface {
	read(literal string)
	escape(value tmpl.Piece) (string, error)
}

func join(pieces []tmpl.Piece, s syntax) (string, error) {
	var out strings.Builder
	for _, p := range pieces {
		if p.Kind == tmpl.Literal {
			s.read(p.Text)
			out.WriteString(p.Text)
			continue
		}
		text, err := s.escape(p)
		if err != nil {
			return "", err
		}
		out.WriteString(text)
	}
	return out.String(), nil
}

type jsonText struct{ inString, afterBackslash bool }

func (j *jsonText) read(literal string) {
	for _, c := range []byte(literal) {
		j.inString = j.inString != (c == '"' && !j.afterBackslash)
		j.afterBackslash = c == '\\' && !j.afterBackslash
	}
}

func (j *jsonText) escape(p tmpl.Piece) (string, error) {
	switch {
	case j.afterBackslash:
		return "", errors.New(`a value follows a backslash: write \\ for one in JSON`)
	case !j.inString && json.Valid([]byte(p.Text)):
		return p.Text, nil
	case j.inString && p.Kind == tmpl.JS:
		return strings.NewReplacer(`\\`, `\\`, `\'`, `'`).Replace(p.Text), nil
	}
	quoted, err := tmpl.Quote(p.Text)
	if err == nil && j.inString {
		quoted = quoted[1 : len(quoted)-1]
	}
	return quoted, err
}

type xmlText struct {
	inData, inTag bool
	// quote is the character that began the current attribute's value, or 0.
	quote byte
}

func (x *xmlText) read(literal string) {
	for at, c := range []byte(literal) {
		switch {
		case x.inData:
			x.inData = !strings.HasPrefix(literal[at:], "]]>")
		case strings.HasPrefix(literal[at:], "<![CDATA["):
			x.inData = true
		case x.quote != 0:
			if c == x.quote {
				x.quote = 0
			}
		case x.inTag && (c == '"' || c == '\''):
			x.quote = c
		case c == '<' || c == '>':
			x.inTag = c == '<' && !strings.HasPrefix(literal[at:], "<!--")
		}
	}
}

func (x *xmlText) escape(p tmpl.Piece) (string, error) {
	switch bare := x.inTag && x.quote == 0; {
	case x.inData: // Inside the section, the value could end it, also together with its neighbours.
		return "]]>" + xmlEscaped(p.Text) + "<![CDATA[", nil
	case bare && p.Kind == tmpl.Quoted:
		return `"` + xmlEscaped(p.Data.(string)) + `"`, nil
	case bare && !labels.MatchString(p.Text):
		return "", errors.New("a value inside an XML tag must be a name, or stand in quotes")
	case p.Kind == tmpl.HTML:
		return p.Text, nil
	}
	return xmlEscaped(p.Text), nil
}

func xmlEscaped(text string) string {
	var out strings.Builder
	_ = xml.EscapeText(&out, []byte(text)) // A Builder does not fail.
	return out.String()
}

type formText struct{}

func (formText) read(string)                         {}
func (formText) escape(p tmpl.Piece) (string, error) { return queryEscaped(p), nil }

// plainText has no escapes. boundary separates the parts of a multipart body.
type plainText struct{ boundary string }

func (plainText) read(string) {}

func (t plainText) escape(p tmpl.Piece) (string, error) {
	if t.boundary != "" && strings.Contains(p.Text, "--"+t.boundary) {
		return "", errors.New("a value contains the boundary of the multipart body")
	}
	return p.Text, nil
}
