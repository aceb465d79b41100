package api

import (
	"errors"
	"net/http"
	"testing"
)

func TestProbes(t *testing.T) {
	for name, test := range map[string]struct {
		behind, fault error
		ready         int
	}{
		"healthy":   {ready: http.StatusOK},
		"behind":    {behind: errors.New("timeout"), ready: http.StatusServiceUnavailable},
		"disk full": {fault: errors.New("full"), ready: http.StatusServiceUnavailable},
	} {
		c := newCluster(t)
		c.behind, c.fault = test.behind, test.fault
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": test.ready} {
			if code, body := c.request(c.web(nil), http.MethodGet, path, ""); code != want {
				t.Errorf("%s: %s: %d %s", name, path, code, body)
			}
		}
	}
}
