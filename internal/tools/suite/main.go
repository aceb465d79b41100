// Suite reads the tests' declarations, without compiling anything, and prints the shell commands that run a part of the tests.
// docs/contributing/testing.md explains the declarations. Run it at the top of the tree:
//
//	suite step NAME    the commands of one step of `make test` or `make test-all`
//	suite parts        the parts of `make test-release` and `make test-long`, in the format of tools/parts/list
//	suite list         each test with its tier and its steps
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

func main() {
	lines, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(strings.Join(lines, "\n"))
}

func run(args []string) ([]string, error) {
	tests, err := findTests(os.DirFS("."))
	switch {
	case err != nil:
		return nil, err
	case len(args) == 2 && args[0] == "step":
		return stepCommands(tests, args[1])
	case slices.Equal(args, []string{"parts"}):
		return parts(tests), nil
	case slices.Equal(args, []string{"list"}):
		var lines []string
		for _, t := range tests {
			lines = append(lines, strings.Join(append([]string{"./" + t.dir, t.name, t.tier.String()}, stepsOf(t)...), " "))
		}
		return lines, nil
	}
	return nil, errors.New("usage: suite step NAME | parts | list")
}
