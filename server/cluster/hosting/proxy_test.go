package hosting

import "testing"

// onlyOnThisHost recognises the addresses that the machines' HTTP proxy must not connect to.
func TestLoopbackStaysClosedToMachines(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1": true, "::1": true, "0.0.0.0": true, "10.1.0.1": false} {
		if got := onlyOnThisHost(address); got != want {
			t.Errorf("onlyOnThisHost(%s) = %t, want %t", address, got, want)
		}
	}
}
