package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// ReadyButSilent names the machines whose phase is still ready although their agents are gone. Each either returns or becomes
// unreachable soon, and no wait may succeed before.
func ReadyButSilent(list *provisionrv1.ListProofsResponse) (names []string) {
	silent := map[string]bool{}
	for _, p := range list.GetProofs() {
		if p.GetMissing() != nil {
			silent[p.GetObserver()] = true
		}
	}
	for _, m := range list.GetMachines() {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY && silent[m.GetMetadata().GetName()] {
			names = append(names, Name(m))
		}
	}
	return names
}
