package spec

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/internal/manifest/tree"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxInline is the length in bytes up to which a list is easier to compare on one line than in a diff.
const maxInline = 100

// Diff lists the writable fields that differ between two defaulted objects of one kind, in proto order, with their whole values. A nil
// object counts as empty. List items are matched by name or path if they have one, otherwise by index. Only apiVersion, kind, the
// object's name and the order of a zone's records are ignored: callers do not apply an object without differences.
func Diff(before, after *provisionrv1.Object) []*provisionrv1.FieldChange {
	d := differ{zone: before.GetZone() != nil}
	d.compare(compared(before), compared(after), "")
	return d.changes
}

type differ struct {
	zone    bool
	changes []*provisionrv1.FieldChange
}

// compared returns the fields of an object that Diff compares.
func compared(o *provisionrv1.Object) *yaml.Node {
	m := Message(o)
	if m == nil {
		return nil
	}
	n := tree.FoldVariables(node(m.ProtoReflect(), true), tree.Whole)
	for i, f := range o.GetPool().GetSpec().GetFiles() {
		if data := f.GetData(); len(data) > 0 {
			tree.Child(tree.Child(n, "spec", "files").Content[i], "data").Value = fmt.Sprintf("%d bytes, sha256 %x", len(data), sha256.Sum256(data))
		}
	}
	metadata := tree.Without(tree.Child(n, "metadata"), "name")
	if len(metadata.Content) == 0 {
		return tree.Without(n, "apiVersion", "kind", "metadata")
	}
	return tree.With(tree.Without(n, "apiVersion", "kind"), "metadata", metadata)
}

// entry is a child of a mapping or list.
type entry struct {
	// step leads to it from its parent, and is unique among its siblings.
	step string
	// name is that of a list item, if it has one.
	name string
	node *yaml.Node
}

// children returns nil for scalars and for lists of scalars, which are compared as one value.
func children(n *yaml.Node) []entry {
	if n == nil {
		return nil
	}
	var out []entry
	switch n.Kind {
	case yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			out = append(out, entry{step: "." + pair[0].Value, node: pair[1]})
		}
	case yaml.SequenceNode:
		uses := map[string]int{}
		for i, item := range n.Content {
			if item.Kind != yaml.MappingNode {
				return nil
			}
			name := tree.EntryName(item)
			if part := tree.PartName(item); part != "" {
				name += " " + part
			}
			id := cmp.Or(name, strconv.Itoa(i))
			step := "[" + id + "]"
			if uses[id]++; uses[id] > 1 {
				step += "#" + strconv.Itoa(uses[id])
			}
			out = append(out, entry{step, name, item})
		}
	}
	return out
}

func byStep(entries []entry) map[string]*yaml.Node {
	nodes := make(map[string]*yaml.Node, len(entries))
	for _, e := range entries {
		nodes[e.step] = e.node
	}
	return nodes
}

func (d *differ) compare(before, after *yaml.Node, path string) {
	old, now := children(before), children(after)
	if old == nil && now == nil {
		d.compareValues(before, after, path)
		return
	}
	was, is := byStep(old), byStep(now)
	if old != nil && now != nil && d.reordered(path, kept(old, is), kept(now, was), len(now)) {
		d.compareValues(itemNames(old), itemNames(now), path)
	}
	for _, e := range old {
		d.compare(e.node, is[e.step], path+e.step)
	}
	for _, e := range now {
		if was[e.step] == nil {
			d.compare(nil, e.node, path+e.step)
		}
	}
}

// reordered reports whether a list's order must be shown. old and now are the items that it has both before and after the change,
// and size is its new length.
func (d *differ) reordered(path string, old, now []string, size int) bool {
	switch path[strings.LastIndexByte(path, '.')+1:] {
	case "records":
		if d.zone {
			return false // They are stored by name.
		}
	case "steps", "undo", "rules", "egress", "commands":
		if size > len(now) {
			return true // The place of a new item decides what runs first, or which rule wins.
		}
	}
	return !slices.Equal(old, now)
}

// kept returns the steps of the entries that are also in other.
func kept(entries []entry, other map[string]*yaml.Node) (steps []string) {
	for _, e := range entries {
		if other[e.step] != nil {
			steps = append(steps, e.step)
		}
	}
	return steps
}

func itemNames(entries []entry) *yaml.Node {
	names := &yaml.Node{Kind: yaml.SequenceNode}
	for _, e := range entries {
		names.Content = append(names.Content, word(cmp.Or(e.name, e.step)))
	}
	return names
}

func (d *differ) compareValues(before, after *yaml.Node, path string) {
	a, b := inline(before), inline(after)
	if a == b {
		if a, b = quoted(before), quoted(after); a == b {
			return
		}
	}
	change := &provisionrv1.FieldChange{Path: strings.TrimPrefix(path, "."), Before: a, After: b}
	longList := cmp.Or(before, after).Kind == yaml.SequenceNode && max(len(a), len(b)) > maxInline
	if longList || strings.Contains(a, "\n") || strings.Contains(b, "\n") {
		change.Diff = linediff.Unified(asLines(before), asLines(after))
	}
	d.changes = append(d.changes, change)
}

// asLines writes a text as it is, and a list with one item per line. An item's further lines are indented.
func asLines(n *yaml.Node) string {
	if n == nil || n.Kind != yaml.SequenceNode {
		return inline(n)
	}
	var out strings.Builder
	for _, item := range n.Content {
		out.WriteString(strings.ReplaceAll(item.Value, "\n", "\n  ") + "\n")
	}
	return out.String()
}

// quoted writes a value as JSON. Unlike inline, it distinguishes an empty string from none, and shows where list items end.
func quoted(n *yaml.Node) string {
	var out bytes.Buffer
	if n != nil {
		writeJSON(&out, n)
	}
	return out.String()
}

// inline writes a scalar, or a list of scalars, on one line.
func inline(n *yaml.Node) string {
	switch {
	case n == nil:
		return ""
	case n.Kind == yaml.SequenceNode:
		var parts []string
		for _, c := range n.Content {
			parts = append(parts, inline(c))
		}
		return strings.Join(parts, ", ")
	case n.Kind == yaml.MappingNode:
		return "{}"
	}
	return n.Value
}
