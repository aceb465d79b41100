//go:build machine

package network

import (
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/vishvananda/netlink"
)

// The kernel removes a machine's link with its namespace, possibly between RemoveLink's look-up and its removal.
func TestRemoveLinkThatVanishes(t *testing.T) {
	name := fmt.Sprint("pvt", os.Getpid())
	for range 5 {
		if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: name + "p"}); err != nil {
			t.Fatal(err)
		}
		var removals sync.WaitGroup
		for range 8 {
			removals.Go(func() {
				if err := RemoveLink(name); err != nil {
					t.Error(err)
				}
			})
		}
		removals.Wait()
	}
}
