package desired

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestOnlyMachinesThatNeedItLearnOfTheMetadataService(t *testing.T) {
	const egress = `firewall { egress { name: "web" ports: "443" to: "any" } }`
	for _, c := range []struct {
		level      uint32
		kind, pool string
		spot       bool
		want       string
		watched    bool
	}{
		{6, "aws", ``, false, "", false},
		{6, "aws", egress, false, "aws", false},
		{6, "hetzner", egress, false, "hetzner", false},
		{6, "azure", ``, true, "azure", true},
		{5, "aws", egress, true, "", false},
		{6, "plugin", egress, true, "", false},
		{6, "sim", egress, false, "", false},
	} {
		store := twoPools(t, c.level, c.pool)
		rows(t, store, parse(t, `metadata { name: "p" } spec { `+c.kind+` {} }`, &provisionrv1.Provider{}))
		m := parse(t, fmt.Sprintf(`spec { provider: "p" } status { launch { choice { spot: %t } } }`, c.spot), &provisionrv1.Machine{})
		s := store.Read()
		if got := newView(s, nil).machine(m, s.Pool("web")); got.GetMetadataService() != c.want || got.GetSpot() != c.watched {
			t.Errorf("%+v: got %q and %t", c, got.GetMetadataService(), got.GetSpot())
		}
	}
}
