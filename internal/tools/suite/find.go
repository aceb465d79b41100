package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A test is a function that go test runs.
type test struct {
	declaration
	dir, name string
	tags      []string // The build tags without which its file is not compiled. A unit test has none.
}

// findTests returns the tests of the module at the root of tree, ordered by package.
func findTests(tree fs.FS) ([]test, error) { return findBelow(tree, ".", declaration{}) }

func findBelow(tree fs.FS, dir string, inherited declaration) ([]test, error) {
	entries, err := fs.ReadDir(tree, dir)
	if err != nil {
		return nil, err
	}
	has := func(name string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name })
	}
	if dir != "." && has("go.mod") {
		return nil, nil
	}
	own := inherited
	if doc := path.Join(dir, "doc.go"); has("doc.go") {
		if own, inherited, err = readDoc(tree, doc, inherited); err != nil {
			return nil, fmt.Errorf("%s: %w", doc, err)
		}
	}
	var tests, below []test
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		switch {
		case ignored.MatchString(name):
		case e.IsDir():
			found, err := findBelow(tree, name, inherited)
			if err != nil {
				return nil, err
			}
			below = append(below, found...)
		case strings.HasSuffix(name, ".go") && e.Name() != "doc.go":
			found, err := readTests(tree, name, own)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			tests = append(tests, found...)
		}
	}
	return append(tests, below...), nil
}

var (
	// ignored matches what the go command ignores, and what is built or downloaded into the tree.
	ignored  = regexp.MustCompile(`(^|/)([._][^/]*|testdata|node_modules)$|^(bin|dist|provisionr-dev)$`)
	testName = regexp.MustCompile(`^(Test|Fuzz|Example)($|\P{Ll})`)
)

func parse(tree fs.FS, name string) (*ast.File, error) {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		return nil, err
	}
	return parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
}

// readDoc returns the defaults of a package and of the packages below it. Only a line that ends with ./... holds for those too.
func readDoc(tree fs.FS, name string, inherited declaration) (own, below declaration, err error) {
	file, err := parse(tree, name)
	if err != nil {
		return own, below, err
	}
	lines, err := directives(file.Comments...)
	if err != nil {
		return own, below, err
	}
	var recursive [][]string
	for i, words := range lines {
		if last := len(words) - 1; words[last] == "./..." {
			lines[i] = words[:last]
			recursive = append(recursive, lines[i])
		}
	}
	if own, err = inherited.with(lines...); err != nil {
		return own, below, err
	}
	below, err = inherited.with(recursive...)
	return own, below, err
}

// readTests returns the tests of one Go file.
func readTests(tree fs.FS, name string, defaults declaration) ([]test, error) {
	if !strings.HasSuffix(name, "_test.go") {
		source, err := fs.ReadFile(tree, name)
		if strings.Contains(string(source), "\n//test:") {
			return nil, errors.New("//test:run has no effect here: move it to doc.go or to a test file")
		}
		return nil, err
	}
	file, err := parse(tree, name)
	if err != nil {
		return nil, err
	}
	header := headerOf(file)
	fileLines, err := directives(header...)
	if err != nil {
		return nil, err
	}
	tags := tagsOf(header)
	if tags != nil {
		defaults.tier = max(defaults.tier, ci)
	}
	if defaults, err = defaults.with(fileLines...); err != nil {
		return nil, err
	}

	var tests []test
	read := len(fileLines)
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil || !testName.MatchString(f.Name.Name) || f.Name.Name == "TestMain" {
			continue
		}
		t := test{declaration: defaults, dir: path.Dir(name), name: f.Name.Name, tags: tags}
		if f.Doc != nil {
			lines, err := directives(f.Doc)
			if err != nil {
				return nil, err
			}
			if t.declaration, err = defaults.with(lines...); err != nil {
				return nil, err
			}
			read += len(lines)
		}
		if err := t.check(); err != nil {
			return nil, err
		}
		tests = append(tests, t)
	}
	all, err := directives(file.Comments...)
	if err == nil && len(all) > read {
		err = errors.New("a //test:run line has no effect: put it directly above a test, or above the file's imports")
	}
	return tests, err
}

// headerOf returns the comments above a file's first declaration, without that declaration's own.
func headerOf(file *ast.File) []*ast.CommentGroup {
	return slices.DeleteFunc(slices.Clone(file.Comments), func(g *ast.CommentGroup) bool {
		return len(file.Decls) > 0 && g.End()+1 >= file.Decls[0].Pos()
	})
}

// tagsOf returns the build tags that a file's constraint names, apart from those that hold on every Linux host.
func tagsOf(header []*ast.CommentGroup) (tags []string) {
	for _, group := range header {
		for _, comment := range group.List {
			if expr, ok := strings.CutPrefix(comment.Text, "//go:build "); ok {
				tags = append(tags, strings.Split(expr, " && ")...)
			}
		}
	}
	holds := func(tag string) bool {
		return slices.Contains([]string{"linux", "unix", "!noserver", "!noclouds"}, tag)
	}
	if tags = slices.DeleteFunc(tags, holds); len(tags) == 0 {
		return nil
	}
	return tags
}

// check refuses a declaration with which the test would run nowhere, or where it must not.
func (t test) check() error {
	switch {
	case t.tier == script:
	case !t.compilesWith("machine"):
		return fmt.Errorf("nothing compiles %s: use the build tag machine alone, or declare the tier script", t.name)
	case t.tier <= ci && stepsOf(t) == nil:
		return fmt.Errorf("no step runs %s: change its tier, its lane or its build tags", t.name)
	case t.tier > ci && t.tags == nil:
		return fmt.Errorf("%s has the tier %s, but plain go test would run it: give its file a build tag", t.name, t.tier)
	}
	return nil
}
