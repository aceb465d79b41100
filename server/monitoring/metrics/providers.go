package metrics

import (
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
)

// collectProviders adds, for each provider, the number of endpoints with expiring CA certificates. It adds nothing while the server has
// no leader, because its state may be outdated.
func (m *Metrics) collectProviders(out samples) {
	if m.config.Leader() == "" {
		return
	}
	for p := range m.config.State().Providers() {
		out.add("provider_expiring_authorities", "Endpoints whose CA certificates expire soon or have expired.",
			float64(len(findings.ExpiringAuthorities(p, time.Now()))), "provider", p.GetMetadata().GetName())
	}
}
