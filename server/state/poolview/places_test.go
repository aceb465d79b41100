package poolview

import (
	"testing"

	"github.com/provisionr/provisionr/server/state"
)

func TestPlaceList(t *testing.T) {
	for want, places := range map[string][]state.Place{
		"provider a":                             {{Provider: "a"}},
		"providers a, b and c":                   {{Provider: "a"}, {Provider: "b", Network: "b"}, {Provider: "c"}},
		"provider a and network n of provider b": {{Provider: "a"}, {Provider: "b", Network: "n"}},
	} {
		if got := placeList(places); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
