package tmpl

import (
	"maps"
	"slices"
	"strings"
	"text/template/parse"
)

// ReadsZone reports whether a template may read .Machine.Zone, in whatever branch.
func ReadsZone(text string) bool {
	return strings.Contains(text, ".Zone") && hasWord(text, func(word parse.Node) bool { return selects(word, "Zone") })
}

// hasWord reports whether any function or operand of a template matches.
func hasWord(text string, matches func(word parse.Node) bool) (found bool) {
	trees, _ := parseAll(text)
	for _, t := range trees {
		walk(t.Root, func(c, _ *parse.CommandNode) { found = found || slices.ContainsFunc(c.Args, matches) })
	}
	return found
}

// parseAll returns a template and those that it defines, or false if it is invalid.
func parseAll(text string) ([]*parse.Tree, bool) {
	tree, defined := parse.New(name), map[string]*parse.Tree{}
	tree.Mode = parse.SkipFuncCheck
	if tooManyVariables(text) {
		return nil, false
	}
	if _, err := tree.Parse(text, "", "", defined); err != nil {
		return nil, false
	}
	return slices.Collect(maps.Values(defined)), true
}

// selects reports whether an operand may refer to one of the given fields of .Machine. Only .Vars.NAME and .Params.NAME are ruled out.
func selects(word parse.Node, fields ...string) bool {
	var path []string
	switch n := word.(type) {
	case *parse.FieldNode:
		path = n.Ident
	case *parse.VariableNode:
		path = n.Ident
	case *parse.ChainNode:
		path = n.Field
	}
	if slices.Contains(path, "Vars") || slices.Contains(path, "Params") {
		return false
	}
	return slices.ContainsFunc(path, func(field string) bool { return slices.Contains(fields, field) })
}
