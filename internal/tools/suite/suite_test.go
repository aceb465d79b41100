package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const tagged = "//go:build machine\n\npackage p\n\n"

// tree returns a file system from alternating names and contents.
func tree(files ...string) fstest.MapFS {
	fsys := fstest.MapFS{}
	for file := range slices.Chunk(files, 2) {
		fsys[file[0]] = &fstest.MapFile{Data: []byte(file[1])}
	}
	return fsys
}

func mustFind(t *testing.T, files ...string) []test {
	t.Helper()
	tests, err := findTests(tree(files...))
	if err != nil {
		t.Fatal(err)
	}
	return tests
}

func TestTheNearestDeclarationDecides(t *testing.T) {
	var got []string
	for _, test := range mustFind(t,
		"a/doc.go", "package p\n\n//test:run race\n",
		"a/a_test.go", "package p\nfunc TestRaced()\nfunc TestMain()\nfunc Testify()",
		"a/b/b_test.go", "package p\nfunc FuzzPlain()",
		"a/b/m_test.go", tagged+"func TestProgram()",
		"a/testdata/x_test.go", "package p\nfunc TestIgnored()",
		"e/doc.go", "package p\n\n//test:run ci booted ./...\n",
		"e/f/a_test.go", tagged+"// TestQuick is first.\n//\n//test:run quick\nfunc TestQuick()\nfunc TestBooted()",
		"e/f/b_test.go", tagged+"//test:run long\n\nimport \"os\"\nfunc TestLong()\n//test:run release\nfunc TestGate()",
		"e/f/c_test.go", "package p\nfunc TestSlow()",
		"module/go.mod", "",
		"module/x_test.go", "package p\nfunc TestIgnored()",
	) {
		got = append(got, strings.Join(append([]string{test.name, test.tier.String()}, stepsOf(test)...), " "))
	}
	want := []string{
		"TestRaced quick quick race", "FuzzPlain quick quick quick-unraced", "TestProgram ci programs",
		"TestQuick quick main-job", "TestBooted ci booted", "TestLong long", "TestGate release", "TestSlow ci slow",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMistakesAreRefused(t *testing.T) {
	for _, c := range []struct{ file, source, want string }{
		{"a_test.go", tagged + "//test:run relaese\nfunc TestA()", `no word "relaese"`},
		{"doc.go", "package p\n//test:run quik", `no word "quik"`},
		{"a_test.go", tagged + "//test:run ci ./...\nfunc TestA()", `no word "./..."`},
		{"a_test.go", tagged + "// test:run long\nfunc TestA()", "cannot read"},
		{"a_test.go", tagged + "//test:tier long\nfunc TestA()", "cannot read"},
		{"a_test.go", tagged + "//tset:run long\nfunc TestA()", "cannot read"},
		{"a_test.go", tagged + "//test:run\nfunc TestA()", "cannot read"},
		{"a_test.go", tagged + "import \"os\"\n//test:run long\n\nfunc TestA()", "has no effect"},
		{"a_test.go", tagged + "//test:run long\nfunc helper()", "has no effect"},
		{"a.go", "package p\n//test:run ci", "has no effect"},
		{"a_test.go", tagged + "//test:run quick heavy\nfunc TestA()", "no step runs TestA"},
		{"a_test.go", "package p\n//test:run long\nfunc TestA()", "plain go test would run it"},
		{"a_test.go", "//go:build machnie\n\npackage p\nfunc TestA()", "nothing compiles TestA"},
	} {
		if _, err := findTests(tree("p/"+c.file, c.source)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want an error with %q", c.source, err, c.want)
		}
	}
}

func TestSelections(t *testing.T) {
	const long = "//test:run long\n"
	for _, c := range []struct{ name, a, b, want string }{
		{"whole packages", "func TestA()", "func TestB()", "./a ./b"},
		{"a package with nothing to run", long + "func TestA()", "func TestB()", "./b"},
		{"a package that starts first", "func TestA()", "//test:run first\nfunc TestB()", "./b ./a"},
		{"few others", "func TestA()\n" + long + "func TestC()", "func TestB()", "-skip '^(TestC)$' ./a ./b"},
		{"many others", "func TestA()\n" + long + "func TestC()", "", "-run '^(TestA)$' ./a"},
		{"one name in two tiers", "func TestA()\n" + long + "func TestB()", "func TestB()", "-run '^(TestA)$' ./a; ./b"},
	} {
		tests := mustFind(t, "a/a_test.go", tagged+c.a, "b/b_test.go", tagged+c.b)
		got := strings.Join(selections(tests, "machine", inLane(ci, "")), "; ")
		if got = strings.ReplaceAll(got, "-tags machine ", ""); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAUnitTestWithASelectedNameSplitsNoCommand(t *testing.T) {
	tests := mustFind(t, "a/a_test.go", tagged+"func TestA()", "b/b_test.go", tagged+"func TestB()", "b/c_test.go", "package p\nfunc TestA()")
	if got, want := selections(tests, "machine", inLane(ci, "")), []string{"-tags machine ./a ./b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParts(t *testing.T) {
	got := parts(mustFind(t,
		"e2e/a/doc.go", "package p\n//test:run booted",
		"e2e/a/a_test.go", tagged+"//test:run release released\nfunc TestA()\n//test:run seeded\nfunc TestB()",
		"b/b_test.go", tagged+"func TestC()\n//test:run long\nfunc TestD()",
	))
	want := []string{
		"long b tests -parallel 2 -tags machine ./b",
		"release a/A needs make released; tests -parallel 2 -tags machine -run '^(TestA)$' ./e2e/a",
		"long a/B tests -parallel 2 -tags machine -run '^(TestB)$' ./e2e/a -seed $SEED",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheMakefileRunsEveryStep(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range steps {
		if !regexp.MustCompile(`\bstep-` + s.name + `[\s;,)]`).Match(makefile) {
			t.Errorf("the Makefile does not run step-%s", s.name)
		}
	}
}
