package plan

import (
	"testing"

	"github.com/provisionr/provisionr/internal/machine/interruption"
)

func TestPlanWarnsOfTheRestartAfterAnUnconfirmedReload(t *testing.T) {
	pool := specOf(t, `services {name: "asked" confirm: "ask"} services {name: "watched"}`)
	for unit, want := range map[string]string{"asked.service": "without a restart", "watched.service": "a restart follows"} {
		wantLine(t, unit, []string{formatReload(pool, interruption.Reload([]string{unit}, "")[0], "here")}, want)
	}
}
