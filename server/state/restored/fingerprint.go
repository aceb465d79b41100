package restored

import (
	"crypto/sha256"
	"fmt"

	"github.com/provisionr/provisionr/server/state"
)

// Fingerprint returns a hash of the restore's ID and of the differences between the restored state and the real machines. An operator
// who resumes the cluster accepts exactly these differences. During a recovery the recorded differences are hashed, and afterwards the
// remaining ones.
func Fingerprint(s *state.Snapshot) string {
	recovery, hash := s.Cluster().GetRecovery(), sha256.New()
	all := recovery.GetDifferences()
	if recovery == nil {
		all, _ = Differences(s)
	}
	fmt.Fprintln(hash, s.RestoreID(), recovery.GetOmitted())
	for _, d := range all {
		fmt.Fprintf(hash, "%q %q %t\n", d.GetKind(), d.GetName(), d.GetLoss())
		if recovery != nil { // The state machine compares the result, so only texts from the Raft log may be hashed.
			fmt.Fprintf(hash, "%q\n", d.GetOnResume())
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:8])
}
