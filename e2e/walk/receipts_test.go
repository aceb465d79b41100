package walk

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/receipt"
)

// MAC is a fake signature for receipts.
func (server) MAC(purpose string, data []byte) ([]byte, error) {
	return append([]byte(purpose), data...), nil
}

// showReceipt simulates a machine that connects and presents its receipt, as server/machine/session handles it. A receipt is a signed
// record of the machine's identity, which the servers issued earlier. If the cluster has been restored from a snapshot that predates
// the machine, the receipt lets the servers recreate the machine's record.
func (w *walk) showReceipt(m *machine) {
	if c := receipt.TakeBack(w.Read(), m.receipt); c != nil && w.Do(c) == nil && w.Read().UnknownInstance(m.id) == nil {
		w.count("seen", "machines taken back after a restore")
		if !w.Read().Recovering() {
			w.slot(m.slot).needsApproval = true // Neither a plan nor `cluster resume` could know whether it fits its pool.
		}
	}
}

// keepsConfiguration reports whether the servers withhold m's desired state after a restore, so that the outdated snapshot does not
// revert m's configuration. It first lets the servers compare m's receipt with the restored state. If the desired state is withheld, m
// reports its existing status instead of applying anything.
func (w *walk) keepsConfiguration(m *machine) bool {
	if c, _ := w.notary.Compare(w.Read(), m.id, m.receipt, nil); c != nil { // After an error, the next change brings another try.
		_ = w.Do(c)
	}
	s := w.Read()
	if !s.KeepsConfiguration(s.Machine(m.id)) {
		return false
	}
	m.seen = s
	if m.status != nil {
		status := proto.CloneOf(m.status)
		status.PoolGeneration = w.notary.Generation(s, m.id, status)
		if stored := s.Machine(m.id).GetStatus().GetAgent(); stored.GetDesiredHash() != status.DesiredHash {
			w.reportStatus(m, status)
		}
	}
	return true
}

func (w *walk) reportStatus(m *machine, status *provisionrv1.AgentStatus) {
	_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{Id: m.id, Agent: status}}})
}
