package planner

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strconv"
	"testing"
)

// The operations are read from the source, so that a new one cannot be forgotten.
func TestEveryOperationIsInTheTableOfBrakes(t *testing.T) {
	paths, _ := filepath.Glob("*.go")
	found := 0
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.ValueSpec)
			if !ok || types.ExprString(spec.Type) != "Op" {
				continue
			}
			for i, value := range spec.Values {
				found++
				if op, _ := strconv.Unquote(types.ExprString(value)); len(purposes[Op(op)]) == 0 {
					t.Errorf("nothing says which brakes stop %s: add it to purposes, with a row of package brake", spec.Names[i])
				}
			}
		}
	}
	if found != len(purposes) {
		t.Errorf("the source declares %d operations, and purposes lists %d", found, len(purposes))
	}
}
