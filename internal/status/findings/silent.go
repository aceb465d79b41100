package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// ReadyButSilent returns the names of the machines whose phase is still READY although their agents have disconnected, which shows as
// missing proofs. Each of them will soon reconnect or be marked unreachable. Until then, a command that waits for the pool must not
// report success.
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
