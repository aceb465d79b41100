package tmpl

import (
	"fmt"
	"reflect"
	"slices"
	"text/template"
	"text/template/parse"
)

// Costs, in operations of a [Budget]. BenchmarkBudget measures the most expensive template of each kind.
const (
	parseCost = 200
	callCost  = 5
	loopCost  = 3
	// libraryCost is for converting the arguments of a function of the library.
	libraryCost = 10
	// bytesPerOperation is for bytes that are formatted or written, and comparedPerOperation for those that are only compared.
	bytesPerOperation    = 16
	comparedPerOperation = 1024
	// parsedPerOperation is for the bytes of a template's text.
	parsedPerOperation = 4
	// variablesPerOperation is for finding a variable among those declared.
	variablesPerOperation = 32
)

// blockCost is the cost of one pass through a loop body or a template, excluding nested loops and called templates. It includes all
// branches.
type blockCost struct {
	steps, operations int
	// operands counts the operands of comparisons and lookups, which take longer for long strings.
	operands int
	// depth is how far a template's blocks nest. It is negative at the template's end, and 0 for a loop.
	depth int
}

// meter instruments a parsed template so that its execution can be limited, which text/template does not support. It inserts a marker
// at the start of every loop body and template. Writing the marker charges that block's cost, so even a loop without output or an
// endless recursion is stopped.
func (b *rendering) meter(t *template.Template) {
	for _, defined := range t.Templates() {
		if defined.Tree == nil || defined.Root == nil {
			continue
		}
		m, whole := &costEstimator{rendering: b}, &blockCost{steps: 1}
		m.add(defined.Root, whole, 0)
		whole.depth = m.deepest
		defined.Root.Nodes = slices.Concat(b.mark(whole), defined.Root.Nodes, b.mark(&blockCost{depth: -m.deepest}))
	}
}

// mark returns a one-byte text node that [rendering.Write] recognizes by its address. That is cheaper than a function call, and no
// template can forge it.
func (b *rendering) mark(k *blockCost) []parse.Node {
	text := make([]byte, 1)
	b.marks[&text[0]] = k
	return []parse.Node{&parse.TextNode{NodeType: parse.NodeText, Text: text}}
}

// rangeFunc is the name under which beginLoop is registered. It is a keyword, so no template can call it.
const rangeFunc = "range"

// beginLoop returns the value that a loop ranges over unchanged. For a map, it charges the cost of sorting the keys.
func (b *rendering) beginLoop(over reflect.Value) (reflect.Value, error) {
	if over.IsValid() && over.Type() == reflect.TypeFor[typed]() {
		return over, fmt.Errorf("range can't iterate over %v; to count, use until", over)
	}
	if over.Kind() != reflect.Map {
		return over, nil
	}
	return over, b.shared.take(callCost * over.Len())
}

// costEstimator computes the costs of the blocks in one template.
type costEstimator struct {
	*rendering
	// declared is the cost of searching the variables declared so far, times variablesPerOperation. deepest is the maximum nesting.
	declared, deepest int
}

// add adds the cost of a node to its block. A loop's body becomes a block of its own.
func (m *costEstimator) add(node parse.Node, k *blockCost, depth int) {
	m.deepest = max(m.deepest, depth)
	switch n := node.(type) {
	case *parse.ListNode:
		if n != nil {
			m.addAll(k, depth+1, n.Nodes...)
		}
	case *parse.ActionNode:
		m.add(n.Pipe, k, depth)
	case *parse.TemplateNode:
		k.operations += callCost
		m.add(n.Pipe, k, depth)
	case *parse.IfNode:
		m.addAll(k, depth, n.Pipe, n.List, n.ElseList)
	case *parse.WithNode:
		m.addAll(k, depth, n.Pipe, n.List, n.ElseList)
	case *parse.RangeNode:
		k.operations += callCost
		m.addAll(k, depth, n.Pipe, n.ElseList)
		n.Pipe.Cmds = append(n.Pipe.Cmds, command(n.Pipe.Pos, rangeFunc))
		body := &blockCost{steps: 1, operations: loopCost}
		m.add(n.List, body, depth)
		n.List.Nodes = append(m.mark(body), n.List.Nodes...)
	case *parse.PipeNode:
		if n != nil {
			m.addPipe(n, k, depth)
		}
	case *parse.ChainNode:
		k.operations += len(n.Field)
		m.add(n.Node, k, depth)
	case *parse.FieldNode:
		k.operations += len(n.Ident) + len(n.Ident[len(n.Ident)-1])/comparedPerOperation
	case *parse.VariableNode:
		k.operations += len(n.Ident) + len(n.Ident[len(n.Ident)-1])/comparedPerOperation + m.declared/variablesPerOperation
	case *parse.IdentifierNode, *parse.BreakNode, *parse.ContinueNode:
		k.operations += callCost
	case *parse.StringNode:
		m.longest = max(m.longest, len(n.Text))
		k.operations++
	case *parse.NumberNode:
		k.operations += 1 + len(n.Text)/bytesPerOperation
	default:
		k.operations++
	}
}

func (m *costEstimator) addAll(k *blockCost, depth int, nodes ...parse.Node) {
	for _, n := range nodes {
		m.add(n, k, depth)
	}
}

func (m *costEstimator) addPipe(pipe *parse.PipeNode, k *blockCost, depth int) {
	k.operations++
	for _, v := range pipe.Decl {
		m.declared += 1 + len(v.Ident[0])/64
		m.add(v, k, depth)
	}
	for _, c := range pipe.Cmds {
		if f, ok := c.Args[0].(*parse.IdentifierNode); ok {
			switch f.Ident {
			case "eq", "ne", "lt", "le", "gt", "ge", "index":
				k.operands += len(c.Args)
			}
		}
		m.addAll(k, depth, c.Args...)
	}
}
