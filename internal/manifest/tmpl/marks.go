package tmpl

import (
	"slices"
	"strings"
)

// marks are the template functions that change how a workflow's value is escaped. Normally a value is escaped as one unit. asIs inserts
// it unescaped, asList escapes each comma-separated item, and asPath each path segment.
var marks = map[string]Kind{"asIs": pasted, "asList": listed, "asPath": slashed}

// Marked reports whether a template uses asIs, asList or asPath.
func Marked(text string) bool {
	isMark := func(w word) bool { return marks[w.text] != Literal }
	return slices.ContainsFunc(actionsIn(text), func(a action) bool { return len(a.words) > 1 && slices.ContainsFunc(a.words, isMark) })
}

// parts expands the result of asIs, asList or asPath into literal text and values to escape. It returns any other piece unchanged.
func (p Piece) parts() []Piece {
	switch p.Kind {
	case pasted:
		return []Piece{{Text: p.Text}}
	case slashed:
		return separated(strings.Split(p.Text, "/"), "/")
	case listed:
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
