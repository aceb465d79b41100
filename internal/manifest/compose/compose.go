// Package compose puts the spec of each pool together before it is decoded. In this order, it sets the fields given on the command
// line, resolves spec.extends, sets the variables given on the command line, and replaces each file's source with its content.
//
// It works on YAML nodes, so that false and 0 can override, and a problem points to the file and line that caused it. It does no I/O.
package compose

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/internal/manifest/tree"
)

// Inputs are what a client adds to the text of manifests. The zero value adds nothing.
type Inputs struct {
	// Fields are set in order, and inherited like those of the manifest.
	Fields []Field
	// Variables replace those of the same name in every pool. The last of a name wins.
	Variables []Variable
	// Read returns the files of a source, given the name of the manifest that has it. If nil, sources stay, and validation refuses them.
	Read func(manifest, source string) ([]File, error)
}

// Problem is a fault at a node.
type Problem struct {
	At                  *yaml.Node
	Path, Message, Hint string
}

// Limits bound the work, because YAML aliases can make a small document arbitrarily large.
type Limits struct {
	// Merge and Total are the nodes that one merge and all merges may visit.
	Merge, Total int
	Depth        int
}

// Set is the pools of all manifests that are read together.
type Set struct {
	// Problems are those found so far.
	Problems []Problem

	inputs Inputs
	limits Limits
	// pools are by their documents, and named has the first of each name.
	pools map[*yaml.Node]*pool
	named map[string]*pool
	// variables has the last of each name in Inputs.Variables.
	variables map[string]Variable
	// reported holds the nodes and messages of Problems.
	reported map[Problem]bool
	// declared holds the names of Inputs.Variables that a pool has.
	declared    map[string]bool
	visited     int
	sourceBytes int
}

type pool struct {
	name string
	spec *yaml.Node
	step step
}

type step int

const (
	written step = iota
	inheriting
	complete
	cyclic
)

// New returns the set of the pools among documents.
func New(documents []*yaml.Node, inputs Inputs, limits Limits) *Set {
	s := &Set{
		inputs: inputs, limits: limits, pools: map[*yaml.Node]*pool{}, named: map[string]*pool{},
		variables: map[string]Variable{}, reported: map[Problem]bool{}, declared: map[string]bool{},
	}
	for _, v := range inputs.Variables {
		s.variables[v.name.Value] = v
	}
	for _, root := range documents {
		p := &pool{name: tree.Child(root, "metadata", "name").Value, spec: tree.Child(root, "spec")}
		if tree.Child(root, "kind").Value != "Pool" || p.spec.Kind != yaml.MappingNode {
			continue
		}
		s.pools[root] = p
		if p.name != "" && s.named[p.name] == nil {
			s.named[p.name] = p
		}
	}
	s.setFields()
	return s
}

// Complete returns a document as it is to be decoded, and how many nodes were visited for it. The result is nil for a pool that
// inherits from itself.
func (s *Set) Complete(root *yaml.Node) (result *yaml.Node, visited int) {
	p := s.pools[root]
	if p == nil {
		return root, 0
	}
	before := s.visited
	if s.inherit(p, nil); p.step == cyclic {
		return nil, 0
	}
	spec := s.readSources(s.setVariables(p.spec))
	return tree.With(tree.Unaliased(root), "spec", spec), s.visited - before
}

func (s *Set) complain(at *yaml.Node, path, hint, format string, args ...any) {
	p := Problem{At: at, Path: path, Message: fmt.Sprintf(format, args...), Hint: hint}
	// The pools that inherit a fault would each repeat it.
	if key := (Problem{At: at, Message: p.Message}); !s.reported[key] {
		s.reported[key] = true
		s.Problems = append(s.Problems, p)
	}
}
