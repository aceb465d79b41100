package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

var (
	camelCase = regexp.MustCompile(`^[A-Z][0-9]*[a-z][a-z0-9]*([A-Z][a-z0-9]*)+$`)
	oneWord   = regexp.MustCompile(`^[A-Z][A-Za-z0-9]*$`)
)

// notReasons lists strings that the scan would mistake for event reasons.
var notReasons = []string{
	"AgentProgram", "CurrentTerm", "DataDir", "LastVoteCand", "LastVoteTerm", "SignIn", "StepPlan", "VpnPeer", "WriteResponse",
	"AdaptiveCard", "RichTextBlock", "TextRun", // Parts of a message to Teams.
	"PoolReady",                    // The name of RolloutDone in workflow triggers.
	"ProvenAt", "ProvenGeneration", // Fields of a machine's status.
	// composed builds these names, but they never occur: no machine returns to pending, a token never changes, and the other states
	// apply only to the steps and machines of a run.
	"MachinePending", "TokenChanged", "WorkflowPending", "WorkflowSettling", "WorkflowSkipped", "WorkflowUnknown",
}

// source is the parsed server code, which is scanned for event reasons such as "PoolCreated". The agent's code is not included, because
// agents only report changes, and the server chooses the reason.
type source struct {
	positions token.FileSet
	files     []*ast.File
	runStates *ast.File
}

func readSource(root string) (*source, error) {
	s := &source{}
	read := func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && filepath.Base(filepath.Dir(path)) == "provider":
			return fs.SkipDir // Providers cannot record events, and the clouds' error codes look like reasons.
		case d.IsDir() && d.Name() == "lasting":
			return fs.SkipDir // This package records no events, and lists the API's methods, whose names look like reasons.
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(&s.positions, path, nil, parser.SkipObjectResolution)
		s.files = append(s.files, file)
		return err
	}
	for _, dir := range []string{"server", "internal/status/delivery"} {
		if err := filepath.WalkDir(filepath.Join(root, dir), read); err != nil {
			return nil, err
		}
	}
	var err error
	s.runStates, err = parser.ParseFile(&s.positions, filepath.Join(root, "internal/status/runstate/runstate.go"), nil, parser.SkipObjectResolution)
	return s, err
}

// reasons maps each event reason in the source to a position where it occurs. Any CamelCase string literal is taken for a reason. A
// single capitalised word is a reason only if it is assigned or passed to something named "reason".
func (s *source) reasons() map[string]string {
	found := map[string]string{}
	add := func(reason string, at ast.Node) {
		if !slices.Contains(notReasons, reason) {
			found[reason] = s.positions.Position(at.Pos()).String()
		}
	}
	for _, file := range s.files {
		for _, text := range stringsIn(file, camelCase) {
			add(text.value, text)
		}
	}
	composed := s.composed()
	for _, value := range s.valuesOf("reason") {
		for _, word := range stringsIn(value, oneWord) {
			expansions, isPart := composed[word.value]
			// A word such as "Machine" is expanded only where it is concatenated with something. Elsewhere it is a reason itself.
			if _, isConcatenation := value.(*ast.BinaryExpr); !isPart || !isConcatenation {
				expansions = []string{word.value}
			}
			for _, reason := range expansions {
				add(reason, word)
			}
		}
	}
	return found
}

// composed returns the reasons that the state machine builds by concatenation, keyed by their constant part. For example, "Machine"
// maps to "MachineReady", "MachineFailed" and so on.
func (s *source) composed() map[string][]string {
	all := map[string][]string{}
	for name, number := range provisionrv1.Phase_value {
		if number != 0 {
			all["Machine"] = append(all["Machine"], "Machine"+capitalised(strings.TrimPrefix(name, "PHASE_")))
		}
	}
	for _, state := range stringsIn(s.runStates, regexp.MustCompile(`^[a-z]+$`)) {
		all["Workflow"] = append(all["Workflow"], "Workflow"+capitalised(state.value))
	}
	s.inspect(func(n ast.Node) {
		if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == "changeEvent" {
			for _, kind := range stringsIn(call, oneWord) {
				all["Created"] = append(all["Created"], kind.value+"Created")
				all["Changed"] = append(all["Changed"], kind.value+"Changed")
			}
		}
	})
	return all
}

// valuesOf returns the expressions that are assigned to fields and variables with the given name, ignoring case, or passed to
// parameters with that name.
func (s *source) valuesOf(name string) (values []ast.Expr) {
	indexes := s.parameterIndexes(name)
	s.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			if strings.EqualFold(lastName(n.Key), name) {
				values = append(values, n.Value)
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if strings.EqualFold(lastName(n.Lhs[i]), name) {
					values = append(values, value)
				}
			}
		case *ast.CallExpr:
			for i, value := range n.Args {
				if slices.Contains(indexes[lastName(n.Fun)], i) {
					values = append(values, value)
				}
			}
		}
	})
	return values
}

// parameterIndexes maps the name of each function, callback field and closure to the index of its parameter with the given name, or -1.
// Several functions can share a name, so the values are lists.
func (s *source) parameterIndexes(name string) map[string][]int {
	indexes := map[string][]int{}
	record := func(function string, signature ast.Expr) {
		if t, ok := signature.(*ast.FuncType); ok {
			var names []*ast.Ident
			for _, field := range t.Params.List {
				names = append(names, field.Names...)
			}
			indexes[function] = append(indexes[function], slices.IndexFunc(names, func(n *ast.Ident) bool { return n.Name == name }))
		}
	}
	s.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			record(n.Name.Name, n.Type)
		case *ast.Field:
			for _, hook := range n.Names {
				record(hook.Name, n.Type)
			}
		case *ast.AssignStmt:
			if closure, ok := n.Rhs[0].(*ast.FuncLit); ok {
				record(lastName(n.Lhs[0]), closure.Type)
			}
		}
	})
	return indexes
}

func (s *source) inspect(visit func(ast.Node)) {
	for _, file := range s.files {
		for n := range ast.Preorder(file) {
			visit(n)
		}
	}
}

type literal struct {
	ast.Node
	value string
}

func stringsIn(root ast.Node, pattern *regexp.Regexp) (all []literal) {
	for n := range ast.Preorder(root) {
		if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
			if value, err := strconv.Unquote(l.Value); err == nil && pattern.MatchString(value) {
				all = append(all, literal{l, value})
			}
		}
	}
	return all
}

// lastName returns b for both a.b and b.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

func capitalised(word string) string { return strings.ToUpper(word[:1]) + strings.ToLower(word[1:]) }
