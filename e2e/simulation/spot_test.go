//go:build simulation

package simulation

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/simulated"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/provider/sim"
)

var spotFor = flag.Duration("spot", 20*time.Minute, "how long TestSpot reclaims machines with each kind of notice")

const spotPool = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: %s}
spec:
  size: 6
  provider: cloud
  network: cloud
  os: {distribution: debian, release: "12"}
  hardware: {disks: [{sizeGib: 1, keep: %t}]}
  aliases: [all%[1]s]
  spot: {}
  safety: {maxUnavailable: 1}
  rollout: {beforeLeaving: [/bin/drain]}
`

// drainTakes is how long beforeLeaving runs: most of the shortest notice.
const drainTakes = 20 * time.Second

// TestSpot checks that spot machines are drained before the cloud reclaims them, in pools with and without persistent disks. When an
// instance that has served clients ends, every server must have removed it from the pool's shared DNS name, and its drain command
// (beforeLeaving) must have finished. The cloud first gives two minutes' notice, and then only 30 seconds.
// Safeguard: A reclaimed machine leaves the shared names before it ends.
func TestSpot(t *testing.T) {
	cryptotest.SetGlobalRandom(t, *seed)
	defer allowAbandonedFutures()
	synctest.Test(t, func(t *testing.T) {
		seedRuntime(t, *seed)
		w := newSimulation(t, *seed)
		cloud := w.clouds[providers[0]]
		cloud.ReclaimPerHour, cloud.Boot = 15, w.bootSpot
		go w.collectGarbage()
		w.startCluster()
		w.apply("the infrastructure", infrastructure)
		w.apply("the pools", fmt.Sprintf(spotPool, "plain", false)+"---"+fmt.Sprintf(spotPool, "kept", true))
		time.Sleep(*spotFor)
		cloud.UnlistedNotice = 30 * time.Second
		time.Sleep(*spotFor)
		for _, kind := range []string{"plain after 2m0s", "kept after 2m0s", "plain after 30s", "kept after 30s"} {
			if w.counts[kind] < 3 {
				t.Errorf("only %d machines ended as %q", w.counts[kind], kind)
			}
		}
		verdict := map[bool]string{true: "ok", false: "short"}[w.counts["undrained"] == 0]
		fmt.Printf("reclaimed: %v\nRESULT spot_undrained %d machines goal 0 %s\n", w.counts, w.counts["undrained"], verdict)
	})
}

// spotMachine records whether a simulated spot instance has served clients, and whether it finished beforeLeaving in time.
type spotMachine struct {
	*simulation
	sim.Machine
	served, drained bool
}

func (w *simulation) bootSpot(ctx context.Context, instance sim.Machine) error {
	m, slot := &spotMachine{simulation: w, Machine: instance}, instance.Request.GetSlot()
	go func() {
		for !m.served && sleep(ctx, time.Second) {
			m.served = m.inSharedName()
		}
	}()
	err := simulated.Run(ctx, simulated.Machine{
		UserData: instance.UserData, NoticeAt: instance.NoticeAt, ReclaimAt: instance.ReclaimAt, Version: "simulated",
		Supervise: m.supervise, Logger: w.log.With("at", slot, "machine", instance.Request.GetMachineId()),
	})
	if !m.served || w.t.Context().Err() != nil {
		return err
	}
	w.counts[fmt.Sprint(instance.Request.GetPool(), " after ", instance.ReclaimAt.Sub(instance.NoticeAt))]++
	if time.Now().Before(instance.NoticeAt) {
		w.violation("%s was terminated although it was not reclaimed", slot)
	}
	if !m.drained || m.inSharedName() {
		w.counts["undrained"]++
		w.violation("%s ended undrained: beforeLeaving finished %t, in the shared name %t", slot, m.drained, m.inSharedName())
	}
	return err
}

func (m *spotMachine) supervise(ctx context.Context, c agent.Config) error {
	process := m.net.attach(m.Address)
	context.AfterFunc(ctx, process.kill)
	c.Parts.Commands, c.Parts.Dialer = m, process.dial
	return simulated.RunAgent(ctx, c)
}

// Stream runs beforeLeaving.
func (m *spotMachine) Stream(ctx context.Context, _ host.Command, _, _ io.Writer) (int, error) {
	m.drained = sleep(ctx, drainTakes) && time.Now().Before(m.ReclaimAt)
	return 0, ctx.Err()
}

// inSharedName reports whether any server answers the pool's alias with the machine's address.
func (m *spotMachine) inSharedName() bool {
	alias := "all" + m.Request.GetPool() + "."
	return slices.ContainsFunc(m.members, func(server *member) bool {
		for _, z := range server.zones.Zones() {
			for r := range z.All() {
				if r.Type == zone.TypeA && strings.HasPrefix(r.Name, alias) && netip.AddrFrom4([4]byte(r.Data)) == m.Address {
					return true
				}
			}
		}
		return false
	})
}
