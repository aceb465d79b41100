// Package fill joins the pieces of a workflow's rendered template, so that each value stays one value in its place: a part of a URL, a
// value of a request's body, or a value of a manifest. It is pure, and its errors do not repeat a value.
package fill

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

// hole stands for a value in the outline of a URL, which cannot contain it.
const hole = "\x00"

var (
	wholeHost = regexp.MustCompile(`^(?:[\pL\pN_.-]*|\[[0-9A-Fa-f:.]+\])(?::\d+)?$`)
	labels    = regexp.MustCompile(`^[\pL\pN_.-]*$`)
	address6  = regexp.MustCompile(`^[0-9A-Fa-f:.]*$`)
	port      = regexp.MustCompile(`^\d*$`)

	// ErrHost is the refusal of a value that leads to another host.
	ErrHost = errors.New("a value would change the host of the URL: a value in the host must be a name, an address or a port, " +
		"and a path must begin with a / of the template")
	errDots = errors.New("a value would make a part of the URL's path empty, . or .., which leads to another path")
)

// URL escapes each value once. A value can be the host or a part of it, but cannot end the host, or move up in the path.
func URL(pieces []tmpl.Piece) (string, error) {
	var outline strings.Builder
	var values []tmpl.Piece
	for _, p := range pieces {
		if p.Kind == tmpl.Literal {
			outline.WriteString(strings.ReplaceAll(p.Text, hole, "%00"))
		} else {
			outline.WriteString(hole)
			values = append(values, p)
		}
	}
	escaped := func(part string) string {
		between := strings.Split(part, hole)
		for i := range between[1:] {
			between[i] += strings.ReplaceAll(queryEscaped(values[0]), "+", "%20")
			values = values[1:]
		}
		return strings.Join(between, "")
	}

	rest, query := cutBefore(outline.String(), "?#")
	scheme, rest, _ := strings.Cut(rest, "://")
	authority, path := cutBefore(rest, "/")
	afterUser := strings.LastIndex(authority, "@") + 1
	out := []string{escaped(scheme + "://" + authority[:afterUser])}

	host := authority[afterUser:]
	for at := range len(host) {
		text := host[at : at+1]
		if text == hole {
			if text, values = values[0].Text, values[1:]; !fitsHost(host[:at], text, host[at+1:]) {
				return "", ErrHost
			}
		}
		out = append(out, text)
	}
	for segment := range strings.SplitAfterSeq(path, "/") {
		text := escaped(segment)
		name, _ := url.PathUnescape(strings.TrimSuffix(text, "/"))
		// An empty last part of /items/ID would address all items. An empty path addresses nothing else.
		vanishes := name == "" && path != "/"+segment
		if text != segment && (name == "." || name == ".." || vanishes) {
			return "", errDots
		}
		out = append(out, text)
	}
	return strings.Join(out, "") + escaped(query), nil
}

// fitsHost reports whether a value may stand between two parts of the host's outline.
func fitsHost(before, value, after string) bool {
	name := strings.TrimRight(before, hole)
	switch last := strings.Trim(after, hole) == "" || after[0] == ':'; {
	case value == "":
		return true
	case strings.HasPrefix(name, "[") && !strings.Contains(name, "]"):
		return address6.MatchString(value)
	case strings.Contains(name, ":"):
		return strings.HasSuffix(name, ":") && port.MatchString(value)
	case name == "":
		return last && wholeHost.MatchString(value) || labels.MatchString(value)
	case last && !strings.HasSuffix(name, "."):
		// web{{ . }} may become web1, but example.org{{ . }} must not become another domain.
		return !strings.Contains(name+value, ".") && labels.MatchString(value)
	}
	return labels.MatchString(value)
}

func cutBefore(text, characters string) (before, rest string) {
	if at := strings.IndexAny(text, characters); at >= 0 {
		return text[:at], text[at:]
	}
	return text, ""
}

func queryEscaped(p tmpl.Piece) string {
	if p.Kind == tmpl.Query {
		return p.Text
	}
	return url.QueryEscape(p.Text)
}
