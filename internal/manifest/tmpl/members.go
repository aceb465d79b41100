package tmpl

import (
	"errors"
	"slices"
	"text/template/parse"
)

// membersFunc is the name of the function that lists the members of any pool.
const membersFunc = "members"

// Pools returns the names of the pools whose members a template refers to, in whatever branch, sorted.
func Pools(text string) []string { return references(text, membersFunc) }

func (b *rendering) listMembers(pool string) ([]Member, error) {
	if b.members == nil {
		return nil, errors.New("only the templates of files can list members")
	}
	list := b.members(pool)
	b.listed = true
	if err := b.shared.take(len(list) * callCost); err != nil {
		return nil, err
	}
	return list, b.spend(len(list))
}

// ReadsMembers reports whether a template may read .Pool.Members, in whatever branch. When in doubt, it does.
func ReadsMembers(text string) bool {
	trees, ok := parseAll(text)
	return !ok || slices.ContainsFunc(trees, func(t *parse.Tree) bool { return readsMembers(t.Root, true) })
}

// readsMembers reports whether a node selects the members, or takes a value that holds them. whole says that dot may be all the data.
func readsMembers(n parse.Node, whole bool) (reads bool) {
	branch := func(b *parse.BranchNode, wholeInside bool) bool {
		return readsMembers(b.Pipe, whole) || readsMembers(b.List, wholeInside) || readsMembers(b.ElseList, whole)
	}
	switch n := n.(type) {
	case *parse.ListNode:
		return n != nil && slices.ContainsFunc(n.Nodes, func(child parse.Node) bool { return readsMembers(child, whole) })
	case *parse.IfNode:
		return branch(&n.BranchNode, whole)
	case *parse.RangeNode:
		return branch(&n.BranchNode, false)
	case *parse.WithNode:
		return branch(&n.BranchNode, false)
	}
	walk(n, func(c, _ *parse.CommandNode) {
		reads = reads || slices.ContainsFunc(c.Args, func(word parse.Node) bool { return holdsMembers(word, whole) })
	})
	return reads
}

// holdsMembers looks only at words that start from all the data. Any other value was taken from such a word.
func holdsMembers(word parse.Node, whole bool) bool {
	var path []string
	switch n := word.(type) {
	case *parse.DotNode:
		return whole
	case *parse.FieldNode:
		if path = n.Ident; !whole {
			return false
		}
	case *parse.VariableNode:
		if path = n.Ident[1:]; n.Ident[0] != "$" {
			return false
		}
	default:
		return false
	}
	return len(path) == 0 || path[0] == "Pool" && (len(path) == 1 || path[1] == "Members")
}
