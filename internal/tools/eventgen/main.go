// Command eventgen generates docs/reference/events.md from its catalogue of event reasons, such as "PoolCreated".
//
// The server has no central list of reasons: they are string literals in the code that records events. The command therefore scans the
// server's source, and fails if a reason is in the source but not in the catalogue, or the other way round.
package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const page = "docs/reference/events.md"

//go:embed introduction.txt
var introduction string

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: eventgen REPOSITORY-ROOT")
	}
	text, err := generate(os.Args[1])
	if err == nil {
		err = os.WriteFile(filepath.Join(os.Args[1], page), text, 0o644)
	}
	if err != nil {
		log.Fatal("eventgen: ", err)
	}
}

func generate(root string) ([]byte, error) {
	src, err := readSource(root)
	if err != nil {
		return nil, err
	}
	if err := compare(catalogue, src.reasons()); err != nil {
		return nil, err
	}
	text := bytes.NewBufferString(introduction)
	for _, g := range catalogue {
		fmt.Fprintf(text, "\n## %s\n\n| Reason | Type | Meaning | What to do |\n|---|---|---|---|\n", g.title)
		for _, e := range g.events {
			fmt.Fprintf(text, "| `%s` | %s | %s | %s |\n", e.reason, e.kind, e.meaning, e.advice)
		}
	}
	return text.Bytes(), nil
}

// compare returns an error for each difference between the catalogue and found, which maps the reasons in the source to their
// positions.
func compare(groups []group, found map[string]string) error {
	var faults []error
	unlisted := maps.Clone(found)
	for _, g := range groups {
		for _, e := range g.events {
			if _, ok := unlisted[e.reason]; !ok {
				faults = append(faults, fmt.Errorf("the catalogue lists %s twice, or no server records it", e.reason))
			}
			delete(unlisted, e.reason)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(unlisted)) {
		faults = append(faults, fmt.Errorf("%s: add %s to internal/tools/eventgen/catalogue.go, or to notReasons if no event has it", unlisted[reason], reason))
	}
	return errors.Join(faults...)
}
