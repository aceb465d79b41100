package metrics

import (
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

// group is one entry of Prometheus's HTTP service discovery (https://prometheus.io/docs/prometheus/latest/http_sd/).
type group struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// labelName maps the key of a pool's label to the characters that Prometheus allows.
var labelName = strings.NewReplacer("-", "_", ".", "_", "/", "_")

func (m *Metrics) discoverServers(w http.ResponseWriter, _ *http.Request) {
	groups := []group{}
	for member := range m.config.State().Members() {
		groups = append(groups, group{[]string{member.GetApiAddress()}, map[string]string{"instance": member.GetMetadata().GetName()}})
	}
	writeGroups(w, groups)
}

// discoverMachines serves Prometheus service discovery for machines. By default each target is this server's /metrics/machines/SLOT.
// With a query such as ?port=9100, it is that port on the machine's own address, for an exporter that runs there.
func (m *Metrics) discoverMachines(w http.ResponseWriter, r *http.Request) {
	pool, port := r.URL.Query().Get("pool"), r.URL.Query().Get("port")
	if n, err := strconv.ParseUint(port, 10, 16); port != "" && (err != nil || n == 0) {
		auth.WriteError(w, errs.New(errs.Invalid, "port: %.20q is not a port", port).WithHint("use a number from 1 to 65535"))
		return
	}
	if pool != "" && !allowed(w, r, pool) {
		return
	}
	snapshot, groups := m.config.State(), []group{}
	for slot := range snapshot.Slots() {
		machine := snapshot.Machine(slot.GetHolder())
		inOtherPool := pool != "" && pool != slot.GetPool()
		if !machine.GetStatus().GetSessionSeen() || inOtherPool || !auth.Sees(r.Context(), slot.GetPool()) {
			continue
		}
		target, labels := net.JoinHostPort(machine.GetStatus().GetAddress(), port), targetLabels(snapshot, machine)
		if port == "" {
			target, labels["__metrics_path__"] = r.Host, "/metrics/machines/"+machine.GetSpec().GetSlot()
		}
		groups = append(groups, group{[]string{target}, labels})
	}
	writeGroups(w, groups)
}

func targetLabels(s *state.Snapshot, machine *provisionrv1.Machine) map[string]string {
	labels := map[string]string{
		"instance": machine.GetSpec().GetSlot(), "pool": machine.GetSpec().GetPool(),
		"__meta_provisionr_fqdn":     machine.GetSpec().GetFqdn(),
		"__meta_provisionr_address":  machine.GetStatus().GetAddress(),
		"__meta_provisionr_provider": machine.GetSpec().GetProvider(),
		"__meta_provisionr_phase":    state.PhaseName(machine.GetStatus().GetPhase()),
	}
	own := s.LabelsOf(machine)
	for _, key := range slices.Sorted(maps.Keys(own)) { // Two keys can have the same name in Prometheus.
		labels["__meta_provisionr_label_"+labelName.Replace(key)] = own[key]
	}
	return labels
}

func writeGroups(w http.ResponseWriter, groups []group) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(groups) // A failure means that the client is gone.
}
