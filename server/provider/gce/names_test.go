package gce

import (
	"testing"
)

func TestCollidingLabelsHaveOneWinner(t *testing.T) {
	for range 100 {
		if got := usersLabels(map[string]string{"Team": "a", "team": "b"}); got["team"] != "b" {
			t.Fatalf("got %v, want team=b", got)
		}
	}
}
