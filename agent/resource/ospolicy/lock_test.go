package ospolicy

import (
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// While a package lock pins the pool's package versions, neither the agent nor apt's timer may install upgrades.
func TestMachineUpgradesItselfOnlyWithoutALock(t *testing.T) {
	h, _, _ := hosttest.New(t)
	for _, lock := range []*agentv1.PackageLock{{Id: "1"}, nil} {
		pool := &agentv1.PoolComponent{PackageLock: lock, OsPolicy: &agentv1.OsPolicy{UnattendedUpgrades: "security"}}
		agentUpgrades := false
		for _, r := range New(&desired.State{Pool: pool}, &h) {
			if _, ok := r.(*pendingUpgrades); ok {
				agentUpgrades = true
			} else if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if locked, timerOff := lock != nil, conffile.Exists(&h, lockPath); agentUpgrades == locked || timerOff != locked {
			t.Errorf("locked: %t, the agent upgrades: %t, apt's timer is off: %t", locked, agentUpgrades, timerOff)
		}
	}
}
