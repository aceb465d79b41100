package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A new leader retries a write while Raft reports an earlier leadership transfer in progress, but gives up if that transfer is stuck.
func TestNewLeaderOutwaitsAnOldTransfer(t *testing.T) {
	for lasts, want := range map[time.Duration]error{2 * rpcTimeout: nil, time.Hour: errStuckTransfer} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := retryDuringTransfer(t.Context(), func() error {
				if time.Since(began) < lasts {
					return raft.ErrLeadershipTransferInProgress
				}
				return nil
			})
			if err != want {
				t.Errorf("behind a transfer of %s: %v, want %v", lasts, err, want)
			}
		})
	}
}
