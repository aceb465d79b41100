package spec

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"
)

// notInherited are the fields of a pool's spec that spec.extends leaves out.
var notInherited = []string{"size", "minSize", "scaling", "aliases", "records", "endpoints", "roles"}

// ancestors are the specs of a file's pools so far, by name. Inheritance works on YAML nodes, so that false and 0 can override, and a
// problem points to the line that caused it.
type ancestors map[string]*yaml.Node

// extend resolves spec.extends in a document and remembers the result. An unknown name stays, for checkPool to report. It
// returns how many nodes it visited.
func (a ancestors) extend(root *yaml.Node) (visited int) {
	spec := child(root, "spec")
	if child(root, "kind").Value != "Pool" || spec.Kind != yaml.MappingNode {
		return 0
	}
	if name := child(spec, "extends").Value; name != "" && a[name] != nil {
		budget := inheritance(maxNodes)
		if merged := budget.merge(omitting(a[name], notInherited...), omitting(spec, "extends"), 0); budget > 0 {
			*spec = *merged
		}
		visited = maxNodes - int(budget)
	}
	a[child(child(root, "metadata"), "name").Value] = spec
	return visited
}

// mergesPerNode is how many nodes are merged in the time that decoding one takes.
const mergesPerNode = 8

// inheritance is the number of nodes that a merge may still visit. YAML aliases can make a small document arbitrarily large.
type inheritance int

// merge combines mappings key by key, and lists of named entries entry by entry. In all other cases own wins.
func (left *inheritance) merge(base, own *yaml.Node, depth int) *yaml.Node {
	base, own = unaliased(base), unaliased(own)
	if *left -= inheritance(1 + len(base.Content) + len(own.Content)); *left <= 0 || depth > maxDepth || base.Kind != own.Kind {
		return own
	}
	merged := *own
	merged.Content = slices.Clone(own.Content)
	index := map[string]int{}
	switch {
	case own.Kind == yaml.MappingNode:
		for i := 0; i+1 < len(own.Content); i += 2 {
			index[own.Content[i].Value] = i + 1
		}
		for pair := range slices.Chunk(base.Content, 2) {
			if i, ok := index[pair[0].Value]; ok {
				merged.Content[i] = left.merge(pair[1], own.Content[i], depth+1)
			} else {
				merged.Content = append(merged.Content, pair...)
			}
		}
	case own.Kind == yaml.SequenceNode && len(own.Content) > 0 && entryName(own.Content[0]) != "":
		for i, entry := range own.Content {
			index[entryName(entry)] = i
		}
		for _, entry := range base.Content {
			if _, replaced := index[entryName(entry)]; !replaced {
				merged.Content = append(merged.Content, entry)
			}
		}
	}
	return &merged
}

func entryName(entry *yaml.Node) string {
	return cmp.Or(child(entry, "name").Value, child(entry, "path").Value)
}

// child returns the value of a key in a mapping, or an empty node.
func child(node *yaml.Node, key string) *yaml.Node {
	if node = unaliased(node); node.Kind == yaml.MappingNode {
		for pair := range slices.Chunk(node.Content, 2) {
			if pair[0].Value == key {
				return unaliased(pair[1])
			}
		}
	}
	return &yaml.Node{}
}

// omitting returns a copy of a mapping without some keys.
func omitting(mapping *yaml.Node, keys ...string) *yaml.Node {
	rest := *mapping
	rest.Content = nil
	for pair := range slices.Chunk(mapping.Content, 2) {
		if !slices.Contains(keys, pair[0].Value) {
			rest.Content = append(rest.Content, pair...)
		}
	}
	return &rest
}

func unaliased(node *yaml.Node) *yaml.Node {
	if node.Alias != nil {
		return node.Alias
	}
	return node
}
