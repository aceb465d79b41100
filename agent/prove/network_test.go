package prove

import (
	"errors"
	"net/netip"
	"os"
	"testing"
)

func TestPing(t *testing.T) {
	for _, a := range []string{"127.0.0.1", "::1"} {
		// Tolerate a missing permission, because only root may ping, and errors for ::1, because the namespace may have no IPv6.
		err := errors.Join(ping(t.Context(), netip.MustParseAddr(a), 0), ping(t.Context(), netip.MustParseAddr(a), 1420))
		if err != nil && !errors.Is(err, os.ErrPermission) && a == "127.0.0.1" {
			t.Errorf("%s: %v", a, err)
		}
	}
}

func TestLinksOfThisMachine(t *testing.T) {
	all, err := links()
	if err != nil || len(all) == 0 {
		t.Fatalf("links = %v, %v; want at least one", all, err)
	}
}
