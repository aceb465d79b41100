package tmpl

import (
	"fmt"
	"reflect"
	"strconv"
	"text/template"
	"text/template/parse"
)

const (
	defaultFunc = "default"
	// optionalFunc is added after parsing, so no template can name it.
	optionalFunc = "optional"
)

// orDefault implements the template function default. Unlike Helm's, it does not replace 0 and false.
func orDefault(fallback, value any) any {
	switch v := reflect.ValueOf(asWritten(value)); v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map:
		if v.Len() == 0 {
			return fallback
		}
	}
	return value
}

// allowMissing rewrites `.Vars.a | default 1` and `default 1 .Vars.a` so that a missing key yields the default. Elsewhere a missing key
// is an error.
func allowMissing(t *template.Template) {
	for _, defined := range t.Templates() {
		if defined.Tree == nil {
			continue
		}
		walk(defined.Root, func(c, before *parse.CommandNode) {
			if f, ok := c.Args[0].(*parse.IdentifierNode); !ok || f.Ident != defaultFunc {
				return
			}
			if before == nil && len(c.Args) == 3 {
				c.Args[2] = optionally(c.Args[2])
			} else if before != nil && len(before.Args) == 1 {
				before.Args[0] = optionally(before.Args[0])
			}
		})
	}
}

// optionally turns .a.b into (optional . "a" "b"). It returns other nodes as they are.
func optionally(node parse.Node) parse.Node {
	at := node.Position()
	var from parse.Node
	var path []string
	switch n := node.(type) {
	case *parse.FieldNode:
		from, path = &parse.DotNode{NodeType: parse.NodeDot, Pos: at}, n.Ident
	case *parse.VariableNode:
		from, path = &parse.VariableNode{NodeType: parse.NodeVariable, Pos: at, Ident: n.Ident[:1]}, n.Ident[1:]
	case *parse.ChainNode:
		from, path = n.Node, n.Field
	default:
		return node
	}
	c := command(at, optionalFunc, from)
	for _, name := range path {
		c.Args = append(c.Args, &parse.StringNode{NodeType: parse.NodeString, Pos: at, Quoted: strconv.Quote(name), Text: name})
	}
	return &parse.PipeNode{NodeType: parse.NodePipe, Pos: at, Cmds: []*parse.CommandNode{c}}
}

func command(at parse.Pos, function string, args ...parse.Node) *parse.CommandNode {
	name := parse.NewIdentifier(function).SetPos(at)
	return &parse.CommandNode{NodeType: parse.NodeCommand, Pos: at, Args: append([]parse.Node{name}, args...)}
}

// optional follows a path of names. A key that a map lacks gives null, but a misspelt field is still an error.
func optional(value any, path ...string) (any, error) {
	for _, name := range path {
		var next reflect.Value
		switch v := reflect.ValueOf(value); v.Kind() {
		case reflect.Map:
			if next = v.MapIndex(reflect.ValueOf(name)); !next.IsValid() {
				return null(nil), nil
			}
		case reflect.Struct:
			next = v.FieldByName(name)
			if method := v.MethodByName(name); method.IsValid() {
				out := method.Call(nil)
				if err, failed := out[len(out)-1].Interface().(error); failed {
					return nil, err
				}
				next = out[0]
			}
		}
		if !next.IsValid() || !next.CanInterface() {
			return nil, fmt.Errorf("can't evaluate field %s in type %T", name, value)
		}
		value = next.Interface()
	}
	return value, nil
}

// index replaces the built-in function, for which a key that .Vars lacks would print as "<no value>" instead of as empty text.
func index(value any, keys ...any) (any, error) {
	for _, key := range keys {
		switch v := reflect.ValueOf(asWritten(value)); v.Kind() {
		case reflect.Map:
			name, err := asText(key)
			if err != nil {
				return nil, err
			}
			element := v.MapIndex(reflect.ValueOf(name))
			if !element.IsValid() {
				return "", nil
			}
			value = element.Interface()
		case reflect.Slice, reflect.String:
			n, err := asInt(key)
			if err != nil {
				return nil, err
			}
			if n < 0 || n >= v.Len() {
				return nil, fmt.Errorf("index out of range: %d", n)
			}
			value = v.Index(n).Interface()
		default:
			return nil, fmt.Errorf("cannot index %s", describe(value))
		}
	}
	return value, nil
}
