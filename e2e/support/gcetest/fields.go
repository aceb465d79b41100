package gcetest

import (
	"fmt"
	"strings"
)

// selection is a parsed "fields" parameter, which requests a partial response
// (https://cloud.google.com/compute/docs/api/how-tos/performance). It maps a field's name to the selected subfields, and nil selects
// all of them. For example, a/b(c,d) becomes {a: {b: {c: nil, d: nil}}}.
type selection map[string]selection

func parseFields(mask string) (selection, error) {
	p := fieldParser{mask}
	s, err := p.list()
	if err == nil && p.rest != "" {
		err = fmt.Errorf("unexpected %q", p.rest)
	}
	return s, err
}

type fieldParser struct{ rest string }

func (p *fieldParser) list() (selection, error) {
	s := selection{}
	for {
		if err := p.path(s); err != nil {
			return nil, err
		}
		rest, more := strings.CutPrefix(p.rest, ",")
		if !more {
			return s, nil
		}
		p.rest = rest
	}
}

// path parses a/b(c,d) into s.
func (p *fieldParser) path(s selection) error {
	end := strings.IndexAny(p.rest, ",/()")
	if end < 0 {
		end = len(p.rest)
	}
	name := p.rest[:end]
	if name == "" {
		return fmt.Errorf("a name is missing before %q", p.rest)
	}
	p.rest = p.rest[end:]
	var subfields selection
	switch {
	case strings.HasPrefix(p.rest, "/"):
		p.rest = p.rest[1:]
		subfields = s[name]
		if subfields == nil {
			subfields = selection{}
		}
		if err := p.path(subfields); err != nil {
			return err
		}
	case strings.HasPrefix(p.rest, "("):
		p.rest = p.rest[1:]
		var err error
		if subfields, err = p.list(); err != nil {
			return err
		}
		if !strings.HasPrefix(p.rest, ")") {
			return fmt.Errorf("a ) is missing before %q", p.rest)
		}
		p.rest = p.rest[1:]
	}
	s[name] = subfields
	return nil
}

// apply returns the selected parts of a decoded JSON value.
func (s selection) apply(v any) any {
	if s == nil {
		return v
	}
	switch v := v.(type) {
	case []any:
		selected := make([]any, len(v))
		for i, x := range v {
			selected[i] = s.apply(x)
		}
		return selected
	case map[string]any:
		selected := map[string]any{}
		for name, x := range v {
			if below, ok := s[name]; ok {
				selected[name] = below.apply(x)
			} else if below, ok := s["*"]; ok {
				selected[name] = below.apply(x)
			}
		}
		return selected
	}
	return v
}
