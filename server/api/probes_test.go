package api

import (
	"errors"
	"net/http"
	"testing"
)

// /livez always succeeds. /readyz fails if the server lags behind the leader or cannot write.
func TestProbes(t *testing.T) {
	for name, test := range map[string]struct {
		syncErr, fault error
		wantReady      int
	}{
		"healthy":   {wantReady: http.StatusOK},
		"behind":    {syncErr: errors.New("timeout"), wantReady: http.StatusServiceUnavailable},
		"disk full": {fault: errors.New("full"), wantReady: http.StatusServiceUnavailable},
	} {
		c := newCluster(t)
		c.syncErr, c.fault = test.syncErr, test.fault
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": test.wantReady} {
			if code, body := c.request(c.httpClient(nil), http.MethodGet, path, ""); code != want {
				t.Errorf("%s: %s: got %d %s, want %d", name, path, code, body, want)
			}
		}
	}
}
