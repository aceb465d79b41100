package restored

import (
	"crypto/sha256"
	"fmt"

	"github.com/provisionr/provisionr/server/state"
)

// Fingerprint identifies the restore and the differences that a person accepts by resuming. These are the recorded ones during a recovery,
// and afterwards those that remain.
func Fingerprint(s *state.Snapshot) string {
	recovery, hash := s.Cluster().GetRecovery(), sha256.New()
	all := recovery.GetDifferences()
	if recovery == nil {
		all, _ = Differences(s)
	}
	fmt.Fprintln(hash, s.RestoreID(), recovery.GetOmitted())
	for _, d := range all {
		fmt.Fprintf(hash, "%q %q %t\n", d.GetKind(), d.GetName(), d.GetLoss())
		if recovery != nil { // The state machine compares the result, so only words that are in the log may count.
			fmt.Fprintf(hash, "%q\n", d.GetOnResume())
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:8])
}
