package openstack

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
)

func TestListContinuesAfterAPageThatSchedulingCutShort(t *testing.T) {
	afterMarker := map[string][]object{
		"":  {{"id": "a", "status": "BUILD", "OS-EXT-STS:task_state": "scheduling"}, {"id": "b", "status": "ACTIVE"}},
		"b": {{"id": "a", "status": "ACTIVE"}, {"id": "c", "status": "ACTIVE"}},
	}
	c := newFakeCloud()
	c.Mux.HandleFunc("GET cloud/compute/v2.1/servers/detail", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(object{"servers": afterMarker[r.FormValue("marker")]})
	})
	s, err := c.provider(t, "c1").(*Provider).open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	all, err := s.allServers(t.Context(), servers.ListOpts{})
	var got []string
	for _, server := range all {
		got = append(got, server.ID)
	}
	if want := []string{"a", "b", "c"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
