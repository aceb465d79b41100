package tmpl

import (
	"errors"
	"fmt"
	"maps"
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

// funcs returns the functions that templates can call. It replaces built-in functions that could create arbitrarily large values with
// versions that enforce the rendering's limits.
func (b *rendering) funcs() template.FuncMap {
	meteredUnary := func(f func(string) string) func(any) (string, error) {
		return func(value any) (string, error) {
			s, err := asText(value)
			if err != nil {
				return "", err
			}
			if err := b.spend(len(s)); err != nil {
				return "", err
			}
			out := f(s)
			return out, b.spend(len(out))
		}
	}
	meteredVariadic := func(f func(...any) string) func(...any) (string, error) {
		return func(args ...any) (string, error) {
			if err := b.spend(size(args...)); err != nil {
				return "", err
			}
			for i := range args {
				args[i] = asWritten(args[i]) // print puts no space beside text.
			}
			out := f(args...)
			return out, b.spend(len(out))
		}
	}
	all := template.FuncMap{
		"index":  index,
		"join":   b.join,
		"upper":  meteredUnary(strings.ToUpper),
		"lower":  meteredUnary(strings.ToLower),
		"quote":  b.quote,
		"printf": b.printf, secretFunc: b.reveal, membersFunc: b.listMembers,
		"print": meteredVariadic(fmt.Sprint), "println": meteredVariadic(fmt.Sprintln),
		"html": meteredVariadic(template.HTMLEscaper), "js": meteredVariadic(template.JSEscaper), "urlquery": meteredVariadic(template.URLQueryEscaper),
	}
	for name, f := range library() {
		all[name] = func(args ...any) (any, error) { return b.call(f, args) }
	}
	if b.hasTypes {
		maps.Copy(all, typedFuncs())
	}
	return all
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

// join takes any list of texts, numbers or members.
func (b *rendering) join(list, between any) (string, error) {
	elements, err := asList(list)
	if err != nil {
		if _, err := asList(between); err == nil {
			return "", errors.New(`join takes the list first, as in join .Vars.hosts ","`)
		}
		return "", fmt.Errorf("join takes a list, not %T", list)
	}
	separator, err := asText(between)
	if err != nil {
		return "", err
	}
	parts, n := make([]string, len(elements)), len(separator)*len(elements)
	for i, element := range elements {
		if parts[i], err = asText(element); err != nil {
			return "", err
		}
		n += len(parts[i])
	}
	if err := b.spend(max(n, len(parts)*elementSize)); err != nil {
		return "", err
	}
	return strings.Join(parts, separator), nil
}
