package tmpl

import (
	"reflect"
	"slices"
	"text/template"
	"text/template/parse"
)

// What things cost, in operations of a Budget. BenchmarkBudget shows how long the dearest of each kind takes.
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

// block is what one pass through a loop's body or a template costs, without the loops and calls in it. All branches count.
type block struct {
	steps, operations int
	// operands counts those of comparisons and look-ups, which take longer for long strings.
	operands int
	// depth is how far a template's blocks nest. It is negative at the template's end, and 0 for a loop.
	depth int
}

// meter puts a mark at the start of every loop body and template, so that neither a loop without output nor a recursion can go on for long.
func (b *rendering) meter(t *template.Template) {
	for _, defined := range t.Templates() {
		if defined.Tree == nil || defined.Root == nil {
			continue
		}
		m, whole := &measure{rendering: b}, &block{steps: 1}
		m.add(defined.Root, whole, 0)
		whole.depth = m.deepest
		defined.Root.Nodes = slices.Concat(b.mark(whole), defined.Root.Nodes, b.mark(&block{depth: -m.deepest}))
	}
}

// mark returns a text that Write recognizes by its address. Unlike a function, it is cheap and no template can name it.
func (b *rendering) mark(k *block) []parse.Node {
	text := make([]byte, 1)
	b.marks[&text[0]] = k
	return []parse.Node{&parse.TextNode{NodeType: parse.NodeText, Text: text}}
}

// rangeFunc names beginLoop. It is a keyword, so no template can call it.
const rangeFunc = "range"

// beginLoop passes on what a loop ranges over, and counts the sorting of a map.
func (b *rendering) beginLoop(over reflect.Value) (reflect.Value, error) {
	if over.Kind() != reflect.Map {
		return over, nil
	}
	return over, b.shared.take(callCost * over.Len())
}

// measure walks one template.
type measure struct {
	*rendering
	// declared is the cost of passing over the variables so far, times variablesPerOperation.
	declared, deepest int
}

// add adds the cost of a node to its block. A loop's body becomes a block of its own.
func (m *measure) add(node parse.Node, k *block, depth int) {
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
		body := &block{steps: 1, operations: loopCost}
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

func (m *measure) addAll(k *block, depth int, nodes ...parse.Node) {
	for _, n := range nodes {
		m.add(n, k, depth)
	}
}

func (m *measure) addPipe(pipe *parse.PipeNode, k *block, depth int) {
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
