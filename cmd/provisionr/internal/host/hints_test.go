package host

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/errs"
)

var (
	quotedCommand = regexp.MustCompile("`provisionr ([a-z][^`|]*)")
	backquoted    = regexp.MustCompile("`[^`]*`?")
	longFlag      = regexp.MustCompile(`(?:^|[ (])--([a-z][a-z-]*)`)
	plainWord     = regexp.MustCompile(`^[a-z-]+$`)
)

// inspectSources visits the syntax of the product's Go files.
func inspectSources(t *testing.T, visit func(path string, n ast.Node)) {
	for _, dir := range []string{"agent", "client", "cmd/provisionr", "internal", "server"} {
		err := filepath.WalkDir("../../../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			for n := range ast.Preorder(file) {
				visit(path, n)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// literals joins the strings in an expression.
func literals(n ast.Node) (text string) {
	for n := range ast.Preorder(n) {
		if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
			s, _ := strconv.Unquote(l.Value)
			text += s + " "
		}
	}
	return text
}

// unknownFlags returns the flags in a text that neither a command nor its subcommands have.
func unknownFlags(cmd *cobra.Command, text string) (unknown []string) {
	for _, m := range longFlag.FindAllStringSubmatch(text, -1) {
		if m[1] != "help" && !hasFlag(cmd, m[1]) {
			unknown = append(unknown, m[1])
		}
	}
	return unknown
}

func hasFlag(cmd *cobra.Command, name string) bool {
	return cmd.Flag(name) != nil || slices.ContainsFunc(cmd.Commands(), func(c *cobra.Command) bool { return hasFlag(c, name) })
}

// isStoredHint recognises a hint that names a removed flag but cannot be reworded, because the state machine stores it with the result of
// a request. Users do not see it: the API refuses a rejection without a reason first.
func isStoredHint(path, hint string) bool {
	return strings.HasSuffix(path, "server/cluster/fsm/runs/steering.go") && strings.Contains(hint, "give one with --message")
}

// Every command and flag that a message or hint in the source code suggests must exist.
func TestMessagesSuggestWhatExists(t *testing.T) {
	root, commands, hints := commandTree(), 0, 0
	inspectSources(t, func(path string, n ast.Node) {
		switch n := n.(type) {
		case *ast.BasicLit:
			for _, m := range quotedCommand.FindAllStringSubmatch(literals(n), -1) {
				commands++
				own, _, _ := strings.Cut(m[1], " -- ")
				cmd, rest, err := root.Find(strings.Fields(own))
				endsInWord := len(rest) > 0 && rest[0][0] != '-' && plainWord.MatchString(rest[0])
				if err != nil || (cmd.HasSubCommands() && endsInWord && cmd.ValidateArgs(rest[:1]) != nil) {
					t.Errorf("%s: there is no command %q", path, own)
				} else if unknown := unknownFlags(cmd, own); unknown != nil {
					t.Errorf("%s: %s has no flags %q", path, cmd.CommandPath(), unknown)
				}
			}
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "WithHint" && !isStoredHint(path, literals(n.Args[0])) {
				hints++
				if unknown := unknownFlags(root, backquoted.ReplaceAllString(literals(n.Args[0]), "")); unknown != nil {
					t.Errorf("%s: no command has the flags %q", path, unknown)
				}
			}
		}
	})
	if commands < 100 || hints < 100 {
		t.Errorf("found only %d commands and %d hints", commands, hints)
	}
}

func TestDevSuggestsItsOwnFlagsForATakenPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	agents := t.TempDir()
	if err := os.WriteFile(agents+"/provisionr-agent-amd64", []byte("agent"), 0o755); err != nil {
		t.Fatal(err)
	}
	root := commandTree()
	dnsPort := strconv.Itoa(int(porttest.Reserve(t)))
	root.SetArgs([]string{"dev", "--no-local", "--port", port, "--dns-port", dnsPort, "--data", t.TempDir(), "--agent-dir", agents})
	dev, err := root.ExecuteContextC(t.Context())
	if hint := errs.HintOf(err); !strings.Contains(hint, "--port") || unknownFlags(dev, hint) != nil {
		t.Errorf("%v, with the hint %q; want it to suggest --port, and only flags of dev", err, hint)
	}
}
