package gce

import (
	"testing"
)

func TestCollidingLabelsHaveOneWinner(t *testing.T) {
	// Repeat, because the result must not depend on map iteration order.
	for range 100 {
		if got := sanitizeLabels(map[string]string{"Team": "a", "team": "b"}); got["team"] != "b" {
			t.Fatalf("got %v, want team=b", got)
		}
	}
}
