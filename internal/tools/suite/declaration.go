package main

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// A tier says which command is the first to run a test.
type tier int

const (
	quick   tier = iota // make test
	ci                  // make test-all
	release             // make test-release
	long                // make test-long
	script              // a script in tools, which builds the test in its own way
)

var tierNames = []string{"quick", "ci", "release", "long", "script"}

func (t tier) String() string { return tierNames[t] }

// lanes are the words that say what a test with a build tag may run beside. [steps] explains them.
var lanes = []string{"alone", "booted", "waits", "timed", "heavy"}

// A declaration is what the //test:run lines of a package, a file and a test add up to.
type declaration struct {
	tier     tier
	lane     string
	race     bool // CI runs the test under the race detector.
	first    bool // The package takes long, so it starts before the others of its step.
	seeded   bool // The package has the flag -seed.
	released bool // Its part needs the programs of earlier releases.
}

var resemblesDirective = regexp.MustCompile(`^//(tests?:|\w+:run\b| +test:run\b)`)

// directives returns the words of each //test:run line among the comments. It refuses lines that only resemble one.
func directives(groups ...*ast.CommentGroup) ([][]string, error) {
	var lines [][]string
	for _, group := range groups {
		for _, comment := range group.List {
			words := strings.Fields(comment.Text)
			if words[0] == "//test:run" && len(words) > 1 {
				lines = append(lines, words[1:])
			} else if resemblesDirective.MatchString(comment.Text) {
				return nil, fmt.Errorf("cannot read %q: write //test:run and at least one word", comment.Text)
			}
		}
	}
	return lines, nil
}

// with returns the declaration, overruled by the words of the lines.
func (d declaration) with(lines ...[]string) (declaration, error) {
	for _, word := range slices.Concat(lines...) {
		switch {
		case slices.Contains(tierNames, word):
			d.tier = tier(slices.Index(tierNames, word))
		case slices.Contains(lanes, word):
			d.lane = word
		case word == "race":
			d.race = true
		case word == "first":
			d.first = true
		case word == "seeded":
			d.seeded = true
		case word == "released":
			d.released = true
		default:
			return d, fmt.Errorf("//test:run has no word %q here: see docs/contributing/testing.md", word)
		}
	}
	return d, nil
}
