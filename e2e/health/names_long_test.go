//go:build machine

package health

//test:run long

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/machine/roster"
)

// TestNewNameResolvesOnAPeer checks that existing machines resolve a new machine's name at the first lookup, and also while the servers
// are down.
//
// The pool is just large enough that the servers do not send a new member to every machine at once. The lookups run on plain-10 and
// plain-11, which are not neighbours of the new machine, and no template in the manifest lists the pool's members.
func TestNewNameResolvesOnAPeer(t *testing.T) {
	const size = roster.AllPeers + 1
	d := harness.StartCluster(t)
	d.CLI("apply", "--yes", "--timeout", "25m", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, size, "safety: {bootDeadline: 25m}")))
	peers := d.MachinesBySlot("plain")

	d.CLI("scale", "plain", fmt.Sprint(size+1), "--yes")
	var added harness.Machine
	d.Eventually("the new machine has an address", time.Minute, func() error {
		if added = d.MachinesBySlot("plain")[fmt.Sprint("plain-", size+1)]; added.Status.Address == "" {
			return errors.New("it has none")
		}
		return nil
	})
	name, address := added.Spec.Fqdn, added.Status.Address
	for _, key := range []string{name, address} {
		got := strings.Fields(d.CLI("exec", "plain-10", "--", "getent", "hosts", key))
		if !slices.Contains(got, name) || !slices.Contains(got, address) {
			t.Errorf("the first lookup of %s gave %q, want %s and %s", key, got, address, name)
		}
	}

	d.WaitReady("plain", size+1)
	d.Kill()
	// Nothing on plain-11 has looked the name up, so its answer cannot come from a cache. 127.0.0.62 is the agent's resolver.
	for _, peer := range []string{"plain-10", "plain-11"} {
		network := fmt.Sprintf("--net=/proc/%d/ns/net", harness.InitPID(t, peers[peer].Metadata.Name))
		got := harness.RunOnHost(t, "nsenter", network, "dig", "+short", "@127.0.0.62", name, "A", "-x", address)
		if want := address + "\n" + name + "."; got != want {
			t.Errorf("without servers, %s answers %q, want %q", peer, got, want)
		}
	}
	d.Start()
}
