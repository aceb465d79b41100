package desired

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An agent learns its cloud's kind only if it must exempt the metadata service from egress rules, or watch it for spot interruptions.
func TestOnlyMachinesThatNeedItLearnOfTheMetadataService(t *testing.T) {
	const egress = `firewall { egress { name: "web" ports: "443" to: "any" } }`
	for _, c := range []struct {
		kind, pool string
		spot       bool
		want       string
		watched    bool
	}{
		{kind: "aws"}, // Neither egress rules nor a spot instance.
		{kind: "aws", pool: egress, want: "aws"},
		{kind: "hetzner", pool: egress, want: "hetzner"},
		{kind: "azure", spot: true, want: "azure", watched: true},
		{kind: "plugin", pool: egress, spot: true}, // These two kinds have no known metadata service.
		{kind: "sim", pool: egress},
	} {
		store := twoPools(t, c.pool)
		putRows(t, store, parse(t, `metadata { name: "p" } spec { `+c.kind+` {} }`, &provisionrv1.Provider{}))
		m := parse(t, fmt.Sprintf(`spec { provider: "p" } status { launch { choice { spot: %t } } }`, c.spot), &provisionrv1.Machine{})
		s := store.Read()
		if got := newView(s, nil).machineComponent(m, s.Pool("web")); got.GetMetadataService() != c.want || got.GetSpot() != c.watched {
			t.Errorf("%+v: got %q and %t", c, got.GetMetadataService(), got.GetSpot())
		}
	}
}
