package main

import (
	"bytes"
	"go/ast"
	"go/parser"
	"os"
	"testing"
)

func TestPageIsCurrent(t *testing.T) {
	want, err := generate("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../../../" + page); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is not current: run make generate (%v)", page, err)
	}
}

// Each snippet records an event reason in a different way. The scan must find it, so that the comparison with an empty catalogue fails.
func TestANewReasonIsRefused(t *testing.T) {
	for _, code := range []string{
		`const melted = "DiskMelted"`,
		`var e = Event{Reason: "Melted"}`,
		`func f() { e.Warning, e.Reason = true, "Melted" }`,
		`func event(pool, reason string) { event("web", "Melted") }`,
		`func event(reason string) { event(kind + "Melted") }`,
		`func f() { record := func(reason string) {}; record("Melted") }`,
		`type hooks struct{ Warn func(reason string) }; func f() { h.Warn("Melted") }`,
		`func event(reason string) { event(kind + "Created"); a.changeEvent(what, "Volume") }`,
	} {
		s := &source{}
		file, err := parser.ParseFile(&s.positions, "new.go", "package p; "+code, 0)
		if err != nil {
			t.Fatal(err)
		}
		s.files, s.runStates = []*ast.File{file}, file
		if compare(nil, s.reasons()) == nil {
			t.Errorf("no reason was found in: %s", code)
		}
	}
}

func TestARemovedReasonIsRefused(t *testing.T) {
	if compare([]group{{events: []event{{reason: "DiskMelted"}}}}, nil) == nil {
		t.Error("compare accepted a reason that no code records, want an error")
	}
}
