package console

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/status/attention"
)

func TestConcernOfAPoolIsNotCountedAmongItsMachines(t *testing.T) {
	concerns := slices.Repeat([]attention.Concern{{Machine: "web-1", Title: "down"}}, 5)
	concerns = append(concerns, attention.Concern{Title: "the drill failed"})

	var got []string
	for _, concern := range summarizeMachineConcerns("web", concerns) {
		got = append(got, concern.Title)
	}

	want := []string{"down", "down", "down", "the drill failed", "2 more machines of web need attention"}
	if !slices.Equal(got, want) {
		t.Errorf("concerns = %q, want %q", got, want)
	}
}
