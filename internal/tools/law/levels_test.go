package law

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
)

// replayPackage lists the rules of earlier releases.
const replayPackage = "server/state/replay"

// TestOnlyTheStateMachineReplays checks that old rules stay with the code that applies the log.
func TestOnlyTheStateMachineReplays(t *testing.T) {
	for _, p := range packages(t) {
		appliesLog := isUnder(p.ImportPath, "server/cluster/fsm") || isUnder(p.ImportPath, "server/state")
		if !appliesLog && slices.Contains(p.Imports, module+replayPackage) {
			t.Errorf("%s imports %s: only the state machine and the rules of the state may", p.ImportPath, replayPackage)
		}
	}
}

// TestOldLevels checks that no other package names the feature level of an earlier release. Code that needs a floor, such as the oldest level
// at which a server serves, takes it from package version.
func TestOldLevels(t *testing.T) {
	files := token.NewFileSet()
	for _, p := range packages(t) {
		if isUnder(p.ImportPath, replayPackage) {
			continue
		}
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(file) {
				if namesOldLevel(n) {
					t.Errorf("%s names an old feature level: delete the gate, or add a rule to %s", files.Position(n.Pos()), replayPackage)
				}
			}
		}
	}
}

func TestNamesOldLevel(t *testing.T) {
	for source, want := range map[string]bool{
		"const levelHolds = 6":                   true,
		"const minAgentLevel uint32 = 8":         true,
		"var _ = s.FeatureLevel() < 7":           true,
		"var _ = 6 <= agent.GetLevel()":          true,
		"var _ = min(a.Level, s.level) >= 5":     true,
		"const LevelSafeDefaults = 9":            false,
		"const maxAttempts = 5":                  false,
		"var _ = level == 0":                     false,
		"var _ = level < version.Previous.Level": false,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.ContainsFunc(slices.Collect(ast.Preorder(file)), namesOldLevel); got != want {
			t.Errorf("%s: got %t, want %t", source, got, want)
		}
	}
}

// namesOldLevel reports whether a node declares a level with the number of an old one, or compares a level with such a number.
func namesOldLevel(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ValueSpec:
		for i, value := range n.Values {
			if mentionsLevel(n.Names[i]) && isOldLevel(value) {
				return true
			}
		}
	case *ast.BinaryExpr:
		compares := n.Op.Precedence() == token.EQL.Precedence()
		return compares && (mentionsLevel(n.X) && isOldLevel(n.Y) || isOldLevel(n.X) && mentionsLevel(n.Y))
	}
	return false
}

var levelName = regexp.MustCompile(`^level|Level`)

func mentionsLevel(e ast.Expr) bool {
	for n := range ast.Preorder(e) {
		if name, ok := n.(*ast.Ident); ok && levelName.MatchString(name.Name) {
			return true
		}
	}
	return false
}

// isOldLevel reports whether an expression is a number that was the feature level of an earlier release.
func isOldLevel(e ast.Expr) bool {
	literal, ok := e.(*ast.BasicLit)
	return ok && slices.ContainsFunc(version.Earlier, func(r version.Release) bool { return literal.Value == strconv.Itoa(int(r.Level)) })
}
