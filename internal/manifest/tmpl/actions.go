package tmpl

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// action is a template action: the text from {{ to }}. It may be written for another program, such as Jinja or Prometheus, so this file
// scans for actions itself instead of using text/template's parser.
type action struct {
	// start and end include the braces. If closed is false, there is no }}, and end is where the search for it stopped.
	start, end int
	closed     bool
	words      []word
	// assigns is the number of words before a := or =, and declares is true for :=.
	assigns  int
	declares bool
}

// word is a name, a number, a quoted text or a comment, and its offset.
type word struct {
	text string
	at   int
}

func (a action) keyword() string {
	if len(a.words) == 0 {
		return ""
	}
	return a.words[0].text
}

// escaped returns the text that an action such as {{ "{{" }} prints, or "" for any other action.
func (a action) escaped() string {
	if len(a.words) != 1 {
		return ""
	}
	text, _ := strconv.Unquote(a.words[0].text)
	return text
}

// escapesForPool reports whether an action prints a literal that is meant to be executed in a second rendering. A workflow's template
// can produce a pool, whose own templates are rendered later on its machines. Examples are {{ "{{" }} and {{ "{{ .Machine.Name }}" }}.
func (a action) escapesForPool() bool {
	return slices.ContainsFunc(actionsIn(a.escaped()), func(inner action) bool {
		return !inner.closed || slices.ContainsFunc(inner.words, func(w word) bool { return poolPattern().MatchString(w.text) })
	})
}

var poolPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^(\$?\.(Machine|Pool|Vars)\b|secret$|members$)`) })

var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^(?:\$[\pL\pN_.]*|[\pL\pN_.]+)`) })

// actionsIn returns the actions of a text, in time that is linear in its length.
func actionsIn(text string) (all []action) {
	lastComment := strings.LastIndex(text, "*/")
	for at := 0; ; {
		next := strings.Index(text[at:], "{{")
		if next < 0 {
			return all
		}
		// In a run of three or more braces, the action begins at the last two.
		for at += next; strings.HasPrefix(text[at:], "{{{"); {
			at++
		}
		a := scanAction(text, at, lastComment)
		all, at = append(all, a), a.end
	}
}

// scanAction scans the action that begins at start. lastComment is the offset of the last "*/" in text, which avoids searching for the
// end of an unclosed comment.
func scanAction(text string, start, lastComment int) action {
	a := action{start: start, end: start + len("{{")}
	for a.end < len(text) && text[a.end] != '{' {
		rest, found := text[a.end:], ""
		switch {
		case strings.HasPrefix(rest, "}}"):
			a.end, a.closed = a.end+len("}}"), true
			return a
		case strings.HasPrefix(rest, "/*") && a.end+len("/*") <= lastComment:
			found = rest[:strings.Index(rest[2:], "*/")+len("/**/")]
		case rest[0] == '\\' && len(rest) > 1: // As in \", inside YAML's double quotes.
			a.end++
		case rest[0] == '"' || rest[0] == '`' || rest[0] == '\'':
			// An unterminated string leaves the action unclosed. A lone apostrophe is skipped.
			if found, _ = strconv.QuotedPrefix(rest); found == "" && rest[0] != '\'' {
				return a
			}
		case rest[0] == '=' && a.assigns == 0:
			a.assigns, a.declares = len(a.words), text[a.end-1] == ':'
		case len(a.words) == 0 && strings.IndexByte("#/^>!&", rest[0]) >= 0: // A Mustache sigil: {{#if}} is not Go's if.
			found = rest[:1]
		default:
			found = namePattern().FindString(rest)
		}
		if found != "" {
			a.words = append(a.words, word{found, a.end})
		}
		a.end += max(len(found), 1)
	}
	return a
}
