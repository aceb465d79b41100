package driver

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestShortenReservesHalfForOnDemandFallbacks(t *testing.T) {
	types := slices.Repeat([]Type{{Places: Places([]string{"a", "b", "c"})}}, 30)
	choices := Shorten(Choices(&provisionrv1.Wish{Spot: &provisionrv1.Spot{Fallback: true}}, types, &provisionrv1.Choice{}))
	if len(choices) != choiceLimit || choices[choiceLimit/2].GetSpot() || !choices[choiceLimit/2-1].GetSpot() {
		t.Errorf("got %d choices with %v in the middle, want %d, half spot and half on-demand", len(choices), choices[len(choices)/2], choiceLimit)
	}
}

func TestLoweredQuotaHindersOnlyNewMachines(t *testing.T) {
	quotas := []Quota{{Name: "cores", Used: 8, Limit: 4, Each: 2}, {Name: "memory", Used: 8, Limit: -1, Each: 2}}
	for count, want := range map[int64]string{0: "", 1: "cores: 2 more are needed, 8 of 4 are in use"} {
		if got := Shortage(quotas, count); got != want {
			t.Errorf("%d more machines: got %q, want %q", count, got, want)
		}
	}
}
