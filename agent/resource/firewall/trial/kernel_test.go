//go:build linux

package trial

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

func TestListenersAtAnAddress(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1:0": true, "127.0.0.2:0": false} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		all, err := listenersAt(netip.MustParseAddr("127.0.0.1"))
		port := uint32(l.Addr().(*net.TCPAddr).Port)
		if got := slices.ContainsFunc(all, func(l listener) bool { return l.port == port && l.inode != 0 && !l.full }); got != want || err != nil {
			t.Errorf("%s: got %v, %v, want %v", address, got, err, want)
		}
	}
}

func TestWildcards(t *testing.T) {
	for _, c := range []struct {
		family, v6Only byte
		own            string
		want           bool
	}{
		{unix.AF_INET, 0, "10.0.0.1", true}, {unix.AF_INET, 0, "fd00::1", false},
		{unix.AF_INET6, 0, "10.0.0.1", true}, {unix.AF_INET6, 1, "10.0.0.1", false}, {unix.AF_INET6, 1, "fd00::1", true},
	} {
		message := append(make([]byte, messageSize), nl.NewRtAttr(attrV6Only, []byte{c.v6Only}).Serialize()...)
		message[0] = c.family
		if got := accepts(message, netip.MustParseAddr(c.own)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
