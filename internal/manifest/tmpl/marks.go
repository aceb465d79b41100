package tmpl

import (
	"slices"
	"strings"
)

// marks maps the template functions that control escaping to the kind of [Piece] that they produce. A workflow's parameter is normally
// escaped as one unit when it is inserted into a URL, a request body or a manifest. asIs inserts it unescaped, asList escapes each
// comma-separated item, and asPath each path segment. In a URL, "a/b c" becomes a%2Fb%20c, but with asPath a/b%20c.
var marks = map[string]Kind{"asIs": kindAsIs, "asList": kindAsList, "asPath": kindAsPath}

// Marked reports whether a template uses asIs, asList or asPath.
func Marked(text string) bool {
	isMark := func(w word) bool { return marks[w.text] != Literal }
	return slices.ContainsFunc(actionsIn(text), func(a action) bool { return len(a.words) > 1 && slices.ContainsFunc(a.words, isMark) })
}

// parts expands the result of asIs, asList or asPath into literal text and values to escape. It returns any other piece unchanged.
func (p Piece) parts() []Piece {
	switch p.Kind {
	case kindAsIs:
		return []Piece{{Text: p.Text}}
	case kindAsPath:
		return separated(strings.Split(p.Text, "/"), "/")
	case kindAsList:
		if strings.TrimSpace(p.Text) == "" {
			return nil
		}
		entries := strings.Split(p.Text, ",")
		for i, entry := range entries {
			entries[i] = strings.TrimSpace(entry)
		}
		return separated(entries, ",")
	}
	return []Piece{p}
}

// separated returns values as pieces, with a literal separator between them.
func separated(values []string, separator string) (pieces []Piece) {
	for _, value := range values {
		pieces = append(pieces, Piece{Text: separator}, Piece{Text: value, Kind: Plain})
	}
	return pieces[1:]
}
