package tmpl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
)

// secretFunc is the name of the function that gives the value of a secret.
const secretFunc = "secret"

var (
	errNoSecrets = errors.New("secrets are not available here")
	// errSecret marks an error from Data.Secret, which contains no secret value and needs no redaction.
	errSecret = errors.New("cannot read the secret")
)

// Secrets returns the sorted names of the secrets in all branches of a template, or nil if the template is invalid.
func Secrets(text string) []string { return references(text, secretFunc) }

// references returns the sorted arguments of all calls of a function.
func references(text, function string) []string {
	if !strings.Contains(text, function) {
		return nil // Avoids parsing most templates.
	}
	t, err := (&rendering{}).parse(text, nil)
	if err != nil {
		return nil
	}
	names, err := literalArguments(t, function)
	if err != nil {
		return nil
	}
	return names
}

// reveal implements the template function secret.
func (b *rendering) reveal(name string) (string, error) {
	if b.secret == nil {
		return "", errNoSecrets
	}
	value, err := b.secret(name)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errSecret, err)
	}
	b.readSecret = true
	return value, b.spend(len(value))
}

// redact strips the details from an error raised after a secret was read, since they may contain it in some form.
func (b *rendering) redact(err *Error) *Error {
	if !b.readSecret || errors.Is(err.cause, errSecret) {
		return err
	}
	where, _, ok := strings.Cut(err.Message, ">: ")
	if !ok {
		return err
	}
	err.cause = nil
	err.Message = where + ">: failed; the reason is hidden because it could reveal a secret"
	return err
}

// literalArguments returns the names passed to a function. They must be literals, so that dependencies are known before rendering.
func literalArguments(t *template.Template, function string) ([]string, error) {
	names := map[string]bool{}
	var bad *Error
	for _, defined := range t.Templates() {
		if defined.Tree == nil || defined.Root == nil {
			continue
		}
		walk(defined.Root, func(c, before *parse.CommandNode) {
			for i, arg := range c.Args {
				if id, ok := arg.(*parse.IdentifierNode); !ok || id.Ident != function {
					continue
				}
				hasOneArgument := i == 0 && len(c.Args) == 2 && before == nil
				if literal, ok := c.Args[len(c.Args)-1].(*parse.StringNode); ok && hasOneArgument {
					names[literal.Text] = true
				} else if bad == nil {
					bad = nonLiteralError(defined.Tree, c, function)
				}
			}
		})
	}
	if bad != nil {
		return nil, bad
	}
	return slices.Sorted(maps.Keys(names)), nil
}

func nonLiteralError(tree *parse.Tree, n parse.Node, function string) *Error {
	example := map[string]string{secretFunc: `secret "db-password"`, membersFunc: `members "db"`}[function]
	where, context := tree.ErrorContext(n)
	return positioned(errors.New("template: " + where + ": <" + context + ">: " + function + " takes one name in quotes, for example " + example))
}

// walk calls f with every command below a node, and the one before it in its pipeline, or nil.
func walk(n parse.Node, f func(c, before *parse.CommandNode)) {
	switch n := n.(type) {
	case *parse.ListNode:
		if n != nil {
			for _, child := range n.Nodes {
				walk(child, f)
			}
		}
	case *parse.ActionNode:
		walk(n.Pipe, f)
	case *parse.TemplateNode:
		walk(n.Pipe, f)
	case *parse.IfNode:
		walkBranch(&n.BranchNode, f)
	case *parse.RangeNode:
		walkBranch(&n.BranchNode, f)
	case *parse.WithNode:
		walkBranch(&n.BranchNode, f)
	case *parse.PipeNode:
		if n != nil {
			var before *parse.CommandNode
			for _, c := range n.Cmds {
				f(c, before)
				before = c
				for _, arg := range c.Args {
					walk(arg, f)
				}
			}
		}
	case *parse.ChainNode:
		walk(n.Node, f)
	}
}

func walkBranch(b *parse.BranchNode, f func(c, before *parse.CommandNode)) {
	walk(b.Pipe, f)
	walk(b.List, f)
	walk(b.ElseList, f)
}
