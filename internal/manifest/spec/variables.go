package spec

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/internal/manifest/tree"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// structuredVariable decodes a list or map that is written under variables.
func (d *decoder) structuredVariable(s *provisionrv1.PoolSpec, name string, node *yaml.Node, path string) {
	if s.StructuredVariables == nil {
		s.StructuredVariables = map[string]string{}
	}
	s.StructuredVariables[name] = tree.JSON(d.anything(node, path, 0))
	d.places[under("spec.structuredVariables", name)] = d.places[path]
}

// anything decodes a value that has no schema.
func (d *decoder) anything(node *yaml.Node, path string, depth int) any {
	if node = d.resolveAlias(node, path); node == nil || !d.withinDepth(depth, path) || !d.expand(where(node), path, 0, len(node.Value)) {
		return nil
	}
	switch node.Kind {
	case yaml.SequenceNode:
		items := []any{}
		for _, item := range node.Content {
			items = append(items, d.anything(item, path, depth+1))
		}
		return items
	case yaml.MappingNode:
		entries, seen := map[string]any{}, map[string]position{}
		for pair := range slices.Chunk(node.Content, 2) {
			name := pair[0].Value
			if d.expand(where(pair[0]), path, 0, len(name)) && d.freshKey(pair[0], path, path, seen) {
				entries[name] = d.anything(pair[1], path, depth+1)
			}
		}
		return entries
	}
	if node.ShortTag() != nullTag {
		d.text(node, path) // It refuses NUL and unknown tags.
	}
	return tree.Scalar(node)
}
