package tmpl_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

// costly returns templates that stay within the limit on loop iterations, but do a lot of one kind of work in each iteration.
func costly() map[string]string {
	loop := func(before, body string, n int) string {
		return before + "{{ range 400000 }}" + strings.Repeat(body, n) + "{{ end }}"
	}
	return map[string]string{
		"conditions":  loop("", "{{ if 1 }}{{ end }}", 100),
		"fields":      loop("", "{{ if $.Machine.Name }}{{ end }}", 100),
		"functions":   loop("", "{{ if not 1 }}{{ end }}", 100),
		"comparisons": loop("{{ $a := printf `%500000d` 1 }}{{ $b := printf `%500000d` 2 }}", "{{ if eq $a $b $b $b }}{{ end }}", 1),
		"variables":   loop("{{ $b := 1 }}"+strings.Repeat("{{ $a := 1 }}", 3000), "{{ if $b }}{{ end }}", 10),
		"maps":        loop("", "{{ range $.Vars }}{{ break }}{{ end }}", 1),
		"members":     loop("", "{{ if members `db` }}{{ end }}", 1),
	}
}

func manyVariables() tmpl.Data {
	vars := map[string]string{}
	for i := range 500 {
		vars[fmt.Sprint("v", i)] = "x"
	}
	return tmpl.Sample("zk", "provisionr.internal", 1, vars)
}

func TestEveryKindOfWorkCounts(t *testing.T) {
	for name, text := range costly() {
		// The budget covers the 400,000 iterations themselves, but not the work inside them.
		budget := tmpl.Budget{Operations: 1_500_000}
		if err := budget.Check(text, manyVariables()); !errors.Is(err, tmpl.ErrBudget) {
			t.Errorf("%s: got %v, want %v", name, err, tmpl.ErrBudget)
		}
	}
}

func TestTemplatesShareABudget(t *testing.T) {
	const text = "{{ range 2000 }}{{ end }}"
	budget := tmpl.Budget{Operations: 10_000}
	if _, err := budget.Text(text, tmpl.Run{}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := budget.Text(text, tmpl.Run{}, nil); !errors.Is(err, tmpl.ErrBudget) {
		t.Errorf("the second template: got %v, want %v", err, tmpl.ErrBudget)
	}
}

func TestRenderingEndsWhenCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls, budget := 0, tmpl.Budget{Operations: 1_000_000, Done: ctx.Done()}
	_, err := budget.Text("{{ range 100 }}{{ output `a` }}{{ end }}", tmpl.Run{}, func(string) (string, error) {
		calls++
		cancel()
		return "", nil
	})
	if !errors.Is(err, context.Canceled) || calls != 1 {
		t.Errorf("got %v after %d iterations, want a cancellation after 1", err, calls)
	}
}

// BenchmarkBudget times a million operations of each kind.
func BenchmarkBudget(b *testing.B) {
	for name, text := range costly() {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_ = (&tmpl.Budget{Operations: 1_000_000}).Check(text, manyVariables())
			}
		})
	}
}
