package tmpl

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/template"
)

const (
	// maxVerbs bounds the verbs of one printf format: each may be as wide as package fmt allows, maxWidth columns.
	maxVerbs = 32
	maxWidth = 1_000_000
)

// funcs are the functions of a template. They replace the built-in ones that could make values of any size.
func (b *rendering) funcs() template.FuncMap {
	one := func(f func(string) string) func(string) (string, error) {
		return func(s string) (string, error) {
			if err := b.spend(len(s)); err != nil {
				return "", err
			}
			out := f(s)
			return out, b.spend(len(out))
		}
	}
	many := func(f func(...any) string) func(...any) (string, error) {
		return func(args ...any) (string, error) {
			if err := b.spend(size(args...)); err != nil {
				return "", err
			}
			out := f(args...)
			return out, b.spend(len(out))
		}
	}
	return template.FuncMap{
		"join":   b.join,
		"upper":  one(strings.ToUpper),
		"lower":  one(strings.ToLower),
		"quote":  one(strconv.Quote),
		"printf": b.printf, secretFunc: b.reveal, membersFunc: b.listMembers,
		"print": many(fmt.Sprint), "println": many(fmt.Sprintln),
		"html": many(template.HTMLEscaper), "js": many(template.JSEscaper), "urlquery": many(template.URLQueryEscaper),
	}
}

// size is the number of bytes that printing args takes, numbers apart. It stops counting above MaxOutput.
func size(args ...any) int {
	n := 0
	for _, a := range args {
		if s, ok := a.(string); ok {
			n += len(s)
		} else if composite(a) {
			n += len(fmt.Sprint(a))
		}
		if n > MaxOutput {
			break
		}
	}
	return n
}

// composite reports whether a value holds any number of others.
func composite(value any) bool {
	switch value.(type) {
	case visible, Pool, []Member, Run, map[string]string:
		return true
	}
	return false
}

// widest returns an upper bound of the widths and precisions in a format.
func widest(format string) int {
	most := 1
	for _, verb := range strings.Split(format, "%")[1:] {
		flags := verb[:len(verb)-len(strings.TrimLeft(verb, "+-# .[]*0123456789"))]
		if strings.Contains(flags, "*") {
			return maxWidth
		}
		for number := range strings.FieldsFuncSeq(flags, func(r rune) bool { return r < '0' || r > '9' }) {
			n, _ := strconv.Atoi(number) // One that is too large gives the largest int.
			most = max(most, min(n, maxWidth))
		}
	}
	return most
}

func (b *rendering) printf(format string, args ...any) (string, error) {
	verbs := strings.Count(format, "%")
	if verbs > maxVerbs {
		return "", fmt.Errorf("a format has at most %d verbs", maxVerbs)
	}
	// An argument may be printed by every verb, as in "%[1]s%[1]s".
	if err := b.spend(len(format) + verbs*size(args...)); err != nil {
		return "", err
	}
	// A width applies to each element of a list.
	if lists := slices.DeleteFunc(slices.Clone(args), func(a any) bool { return !composite(a) }); len(lists) > 0 {
		if err := b.spend(min(verbs*size(lists...), MaxOutput) * widest(format)); err != nil {
			return "", err
		}
	}
	out := fmt.Sprintf(format, args...)
	return out, b.spend(len(out))
}

// join takes the names of members as well as strings.
func (b *rendering) join(list any, separator string) (string, error) {
	var parts []string
	switch list := list.(type) {
	case []string:
		parts = list
	case []Member:
		for _, m := range list {
			parts = append(parts, m.Name)
		}
	default:
		return "", fmt.Errorf("join takes a list, not %T", list)
	}
	n := len(separator) * len(parts)
	for _, p := range parts {
		n += len(p)
	}
	if err := b.spend(n); err != nil {
		return "", err
	}
	return strings.Join(parts, separator), nil
}
