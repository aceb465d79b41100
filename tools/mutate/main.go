// Command mutate runs mutation tests. It injects the bugs listed in mutations.json one at a time, and counts how many of them the short
// tests detect.
//
//	go run -C tools ./mutate [NAME or AREA]...
//
// It does not modify any source file. It fails unless every mutation is detected.
package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
)

//go:embed mutations.json
var table []byte

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(names []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	mutations, err := choose(names)
	if err != nil {
		return err
	}
	if err := os.Chdir(".."); err != nil {
		return err
	}
	noticed := 0
	for i, m := range mutations {
		fmt.Printf("%2d/%d %-42s ", i+1, len(mutations), m.Name)
		switch test, err := m.try(ctx); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			fmt.Println("ERROR:", err)
		case test == "":
			fmt.Println("SURVIVED", strings.Join(m.Packages, ", "))
		default:
			fmt.Println("noticed by", test)
			noticed++
		}
	}
	result := fmt.Sprintf("RESULT mutations_noticed %d mutations goal %d", noticed, len(mutations))
	if noticed < len(mutations) {
		fmt.Println(result, "short")
		return fmt.Errorf("%d of %d mutations survived or could not be tried", len(mutations)-noticed, len(mutations))
	}
	fmt.Println(result, "ok")
	return nil
}

// choose returns the mutations with the given names or areas, or all mutations if names is empty. An area is the part of a name before
// the slash.
func choose(names []string) ([]mutation, error) {
	var all []mutation
	if err := json.Unmarshal(table, &all); err != nil {
		return nil, fmt.Errorf("cannot read mutations.json: %w", err)
	}
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(m mutation) bool { return m.matches(name) }) {
			return nil, fmt.Errorf("tools/mutate/mutations.json has no mutation or area %q", name)
		}
	}
	return slices.DeleteFunc(all, func(m mutation) bool { return !slices.ContainsFunc(names, m.matches) }), nil
}

func (m mutation) matches(name string) bool { return name == m.Name || name == path.Dir(m.Name) }
