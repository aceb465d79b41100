package gcetest

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/compute/v1"
)

func TestWaitForChangeEndsWithAPreemption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(t, Config{Pipe: true})
		root := &compute.AttachedDiskInitializeParams{SourceImage: "projects/debian-cloud/global/images/" + NewestImage}
		if err := s.AddInstance(Region+"-a", compute.Instance{
			Name: "one", MachineType: "zones/" + Region + "-a/machineTypes/e2-micro",
			Disks:             []*compute.AttachedDisk{{Boot: true, InitializeParams: root}},
			NetworkInterfaces: []*compute.NetworkInterface{{Network: "global/networks/default"}},
		}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(15*time.Second, func() { s.AnnouncePreemption("one") })
		r := httptest.NewRequest(http.MethodGet, "/computeMetadata/v1/instance/preempted?wait_for_change=true&timeout_sec=10", nil)
		r.Header.Set("Metadata-Flavor", "Google")
		// The first request times out after 10 s. The second is waiting when the preemption is announced at 15 s.
		for _, want := range []string{"FALSE", "TRUE"} {
			answer := httptest.NewRecorder()
			s.ServeMetadata("one", "", answer, r)
			if got := answer.Body.String(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
